//! What a service may take of the machine, as Cfg asks and as the kernel is told.

use super::spec_reader::SpecReader;

/// What a service may take of the machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    /// The digest of what is asked; empty where nothing is.
    pub(crate) digest: String,
    /// Bytes of memory.
    pub(crate) memory_max: Option<u64>,
    /// The weight beside others when processors are short.
    pub(crate) cpu_weight: Option<u64>,
    /// Processes and threads.
    pub(crate) tasks_max: Option<u64>,
}

/// One limit, as the kernel is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    /// The path below the service.
    pub(crate) key: &'static str,
    /// The controller of control groups.
    pub(crate) controller: &'static str,
    /// Its file.
    pub(crate) file: &'static str,
    /// What stands there where nothing is asked.
    pub(crate) none: &'static str,
    /// What is asked.
    pub(crate) value: Option<u64>,
}

impl Limits {
    /// What Cfg asks for, with its digest where it asks for anything.
    pub(crate) fn read(asked: &SpecReader<'_>, digest: impl FnOnce() -> String) -> Self {
        let limits = Self {
            digest: String::new(),
            memory_max: asked.count("memoryMaxBytes"),
            cpu_weight: asked.count("cpuWeight"),
            tasks_max: asked.count("tasksMax"),
        };
        if limits == Self::default() { limits } else { Self { digest: digest(), ..limits } }
    }

    /// All limits, asked for or not.
    pub(crate) fn each(&self) -> [Limit; 3] {
        let limit = |key, file: &'static str, none, value| {
            let controller = file.split('.').next().unwrap_or_default();
            Limit { key, controller, file, none, value }
        };
        [
            limit("memoryMaxBytes", "memory.max", "max", self.memory_max),
            limit("cpuWeight", "cpu.weight", "100", self.cpu_weight),
            limit("tasksMax", "pids.max", "max", self.tasks_max),
        ]
    }
}
