//! The model of the fleet and every decision taken about it: pure, synchronous, deterministic.
//!
//! Nothing here asks a clock, a socket, a disk or a generator of random numbers: time, ids and bits
//! come in as arguments, effects go out as values. Each module uses only those above it:
//!
//! | module | what it holds |
//! |---|---|
//! | [`model`] | objects, paths, values, manifests, observations |
//! | [`plan`] | from what is seen to what is asked for |
//! | [`store`] | Cfg, replicated: writes, policies, history |
//! | [`decide`] | what is done next |
//! | [`fleet`] | what a node knows of others, and how nodes tell each other |
//! | [`explain`] | why an object is in the state that it is in |
//!
//! # Words
//!
//! `docs/glossary.md` has those that users meet. Besides:
//!
//! * **contact**: proof, passed to a host, of when the leader last had a majority and at which
//!   revision. Leases of singletons count from it.
//! * **catalog**: all declarations, checked and compiled into the form that planning reads.
//! * **decision**: a path of Cfg that one module sets and nobody else.
//! * **effect**: what is to be done after a step, returned as a value for the actors to carry out.
//! * **fence**: the term of the decider on an attempt, by which a host refuses a former leader.
//! * **finding**: something wrong or doubtful in a declaration, with its place and the remedy.
//! * **forgetting**: a value turns unknown because what it relied on no longer holds.
//! * **handover**: the way of a singleton from its former host to the one that Cfg names.
//! * **installation**: machine, boot and data folder of a node, which tell two of one name apart.
//! * **intent**: a disruptive attempt, written into the log before it is dispatched.
//! * **lane**: the mutations that a node decides for itself, or those that the leader decides.
//! * **observation**: a value seen on a path, with its stamp.
//! * **order**: an attempt on its way to the node that carries it out.
//! * **presumption**: the value that a failed mutation leaves on a path until it is seen again.
//! * **session**: one attachment of a child to its parent, from greeting to loss.
//! * **span**: a part of a trace: a request, an attempt, the way of an object.
//! * **stamp**: time and writer of an observation; the greatest wins.

pub mod decide;
pub mod explain;
pub mod fleet;
pub mod model;
pub mod plan;
pub mod store;
