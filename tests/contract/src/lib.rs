//! Modules as people wrote them for a release: they are built, and their own tests run.

// All that they may depend on.
#[cfg(test)]
#[expect(unused_imports, reason = "the modules name them")]
use {actix::Actor, kraken::run, kraken_actors::module, kraken_engine::manifest};

#[cfg(test)]
#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../cluster/releases/6fce232/lamp.rs"]
mod lamp_of_6fce232;
#[cfg(test)]
#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../cluster/releases/d7cf694/lamp.rs"]
mod lamp_of_d7cf694;
#[cfg(test)]
#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../cluster/releases/6fce232/skeleton.rs"]
mod skeleton_of_6fce232;
#[cfg(test)]
#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../cluster/releases/d7cf694/skeleton.rs"]
mod skeleton_of_d7cf694;
