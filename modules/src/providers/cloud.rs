//! The program of the built-in cloud providers. It is embedded in the binary, and runs on the
//! node's Python with the libraries of each cloud.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kraken_os::atomic_file;

macro_rules! sources {
    ($($name:literal),*) => { [$(($name, include_str!(concat!("cloud/", $name)))),*] };
}

const SOURCES: [(&str, &str); 8] = sources!(
    "__main__.py",
    "base.py",
    "digitalocean.py",
    "ec2.py",
    "gce.py",
    "im.py",
    "openstack.py",
    "tosca.py"
);

/// The agent's variables that the program needs to reach a cloud.
pub(super) const VARIABLES: [&str; 9] = [
    "http_proxy",
    "https_proxy",
    "no_proxy",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "AWS_CA_BUNDLE",
    "REQUESTS_CA_BUNDLE",
    "SSL_CERT_FILE",
];

/// Writes the program below the module's data directory, and returns its folder.
pub(super) fn install(data: &Path) -> io::Result<PathBuf> {
    let folder = std::path::absolute(data.join("cloud"))?;
    fs::create_dir_all(&folder)?;
    for (name, source) in SOURCES {
        let file = folder.join(name);
        if !fs::read(&file).is_ok_and(|held| held == source.as_bytes()) {
            atomic_file::replace(&file, source.as_bytes(), 0o644, |_| Ok(()))?;
        }
    }
    Ok(folder)
}
