//! Modules as people wrote them for a release: they are built, and their own tests run.

// All that they may depend on.
#[cfg(test)]
#[expect(unused_imports, reason = "the modules name them")]
use {actix::Actor, kraken::run, kraken_actors::module, kraken_engine::manifest};

#[cfg(test)]
#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../cluster/releases/38c28c45/lamp.rs"]
mod lamp_of_38c28c45;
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
#[path = "../../cluster/releases/f904faa/lamp.rs"]
mod lamp_of_f904faa;
#[cfg(test)]
#[expect(
    dead_code,
    unreachable_pub,
    reason = "a program of its own, of which the module is wanted"
)]
#[path = "../../cluster/releases/38c28c45/skeleton.rs"]
mod skeleton_of_38c28c45;
#[cfg(test)]
#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../cluster/releases/6fce232/skeleton.rs"]
mod skeleton_of_6fce232;
#[cfg(test)]
#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../cluster/releases/d7cf694/skeleton.rs"]
mod skeleton_of_d7cf694;
#[cfg(test)]
#[expect(dead_code, reason = "a program of its own, of which the module is wanted")]
#[path = "../../cluster/releases/f904faa/skeleton.rs"]
mod skeleton_of_f904faa;

/// Paths of 6fce232 whose definitions are in other crates or modules now.
#[cfg(test)]
#[expect(unused_imports, reason = "they only have to compile")]
mod paths {
    use kraken_actors::{
        host::{AttemptError, CONFIGURE_TIMEOUT, Fault, SHUTDOWN_GRACE, attempt::Conduct},
        module::reporter::Stamps,
    };
    use kraken_http::{
        BODY_BYTES_MAX, BlobsView, Checked, ConsoleView, Declares, DryRun, HeldView, ImageView,
        Kind, Limits, Line, Meaning, ObjectPlan, Origin, Outlook, Planned, WaveView, Written,
        blobs::{Blob, Blobs, Digest},
        boot::{Archive, Pool, Subnet, protocol::Claim},
        client::{Client, ClusterView, Credentials, MemberView},
        declaration,
        download::download,
        images::{IMAGE_KIND, Image, Images},
        json::flatten,
        old::manifest,
        problem::{self, FAULTS_MAX, Problem, ProblemBody},
        provider::device_login,
        state_file, time,
        view::ObjectView,
    };
    use kraken_modules::{
        base, beside, builtin,
        exec::Exec,
        file::Files,
        host::Host,
        installer,
        ladder::Ladder,
        on_request,
        service::{Service, exec_shim},
        thermal::Thermal,
        workloads,
    };
}
