//! Virtual machines that are made and destroyed, not only switched. Each has a folder with its tag.

use std::{fs, io};

use kraken_engine::model::id::Name;
use kraken_os::atomic_file;

use super::{Qemu, Reading, end, read};

const TAG: &str = "tag";

impl Qemu {
    pub(crate) fn with_memory(&self, mib: Option<u32>) -> Self {
        Self { memory_mib: mib.unwrap_or(self.memory_mib), ..self.clone() }
    }

    pub(crate) fn tag(&self, id: &Name, tag: &str) -> io::Result<()> {
        let folder = self.folder.join(id.as_str());
        fs::create_dir_all(&folder)?;
        atomic_file::replace(&folder.join(TAG), tag.as_bytes(), 0o600, |_| Ok(()))
    }

    /// Those that run: id, tag, and what is wrong with it.
    pub(crate) async fn tagged(&self) -> io::Result<Vec<(String, String, Option<String>)>> {
        fs::create_dir_all(&self.folder)?;
        let mut all = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let tag = match fs::read_to_string(entry.path().join(TAG)) {
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                    ) =>
                {
                    continue;
                }
                tag => tag?,
            };
            match read(&entry.path(), None).await {
                Ok(Reading::Off) => {}
                reading => all.push((
                    entry.file_name().to_string_lossy().into_owned(),
                    tag,
                    reading.err().map(|why| why.to_string()),
                )),
            }
        }
        Ok(all)
    }

    pub(crate) async fn destroy(&self, id: &Name) -> io::Result<()> {
        let folder = self.folder.join(id.as_str());
        end(&folder).await.map_err(io::Error::other)?;
        fs::remove_dir_all(folder)
    }
}
