//! What administrators do with a fleet that runs: replace members, pause a node, restore a backup,
//! get alerts, work from git, upgrade Kraken, and make mistakes.

mod agents;
mod alerts;
mod backups;
mod git;
mod mistakes;
mod upgrades;
