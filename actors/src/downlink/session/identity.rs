//! The keys of a session: the child is who its key says, and stays only while that key counts.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    fleet::{
        node::downlink::{Action, Down},
        sync::frame::{Frame, Hello, Left, Refused, RefusedReason, Role},
    },
    model::{
        id::{Name, SessionEpoch},
        security::{Class, Fingerprint},
    },
};
use kraken_tls::{Keyring, Peer, Tls};
use tokio::sync::watch;

use super::Driver;
use crate::downlink::AdmissionPolicy;

/// What a session knows of keys.
pub(super) struct Keys {
    peer: Arc<Peer>,
    keyrings: watch::Receiver<Arc<Keyring>>,
    /// The version of the anchors that the child holds, if it takes any.
    anchors: Option<u64>,
    /// Nodes whose keys no handshake here has proved: those below a relay, and a child without TLS.
    unproved: BTreeMap<Name, (SessionEpoch, Class, Option<Fingerprint>)>,
    revocations: watch::Receiver<()>,
}

impl Keys {
    pub(super) fn new(peer: Arc<Peer>, tls: &Tls) -> Self {
        let (keyrings, revocations) = (tls.keyrings(), tls.revocations());
        Self { peer, keyrings, revocations, anchors: None, unproved: BTreeMap::new() }
    }

    /// Puts what is proved in the place of what a frame claims. Only a relay with a key vouches.
    pub(super) fn stamp(&self, frame: &mut Frame) {
        let vouches = self.peer.node.as_ref().is_some_and(|node| node.class == Class::Relay);
        match frame {
            Frame::Hello(hello) => hello.key = self.peer.key,
            Frame::Below(below) if !vouches || below.hello.role == Role::Member => {
                below.hello.key = None;
            }
            _ => {}
        }
    }

    /// Whether the child is who it says.
    pub(super) fn check(&self, hello: &Hello) -> Result<(), Refused> {
        match &self.peer.node {
            Some(node) if node.name != hello.node || !node.class.includes(hello.role.class()) => {
                let text = format!("its key belongs to the {} {}", node.class, node.name);
                Err(Refused { reason: RefusedReason::Cluster, text })
            }
            _ => Ok(()),
        }
    }

    /// Notes a node that is let in.
    pub(super) fn admitted(&mut self, hello: &Hello, is_child: bool) {
        if is_child {
            self.anchors = hello.anchors.filter(|_| hello.role.is_below());
            self.keyrings.mark_changed();
        }
        if !is_child || !self.peer.is_tls {
            self.unproved.insert(hello.node.clone(), (hello.epoch, hello.role.class(), hello.key));
        }
    }

    pub(super) fn is_below(&self, node: &Name) -> bool {
        self.unproved.contains_key(node)
    }

    pub(super) fn has_left(&mut self, node: &Name) {
        self.unproved.remove(node);
    }

    /// Waits until there may be something to tell or somebody to expel.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.keyrings.changed() => {}
            Ok(()) = self.revocations.changed(), if !self.unproved.is_empty() => {}
            else => std::future::pending().await,
        }
    }
}

impl Driver {
    /// Sends newer anchors, and expels who is revoked.
    pub(super) async fn follow_keys(&mut self) -> Vec<Action> {
        let (tls, mut actions) = (&self.options.tls, Vec::new());
        let (anchors, registry) = (tls.anchors(), tls.registry());
        if let Some(held) = self.keys.anchors.as_mut().filter(|held| **held < anchors.version) {
            *held = anchors.version;
            actions.push(Action::Send(Frame::Anchors(Box::new((*anchors).clone()))));
        }
        if !matches!(self.options.admission, AdmissionPolicy::Quorum(_)) {
            return actions;
        }
        let mut revoked = Vec::new();
        for (node, (epoch, class, key)) in &self.keys.unproved {
            let Err(denial) = registry.admit(node, *class, *key) else { continue };
            if self.downlink().attached().is_some_and(|child| child.node == *node) {
                actions.push(Action::Close(denial.to_string()));
            } else {
                let newer = SessionEpoch::new(epoch.get().saturating_add(1));
                revoked.push(Down::Expel(Left { node: node.clone(), epoch: *epoch }, newer));
            }
        }
        if !revoked.is_empty() {
            actions.extend(self.step(|downlink, parent| downlink.hand_down(revoked, parent)).await);
        }
        actions
    }
}
