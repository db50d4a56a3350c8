//! Finds and verifies the layers of an OCI layout (image-layout.md of the OCI image specification)
//! or of what `docker save` writes. A plain archive of a file system is its own only layer.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufRead as _, BufReader, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use flate2::bufread::MultiGzDecoder;
use kraken_os::archive::{Archive, relative};
use kraken_types::blob::Digest;
use serde_json::Value as Json;

use super::{architecture, tree::Tree};

/// The file of a layout that leads to all others, and that of older `docker save`.
const INDEX: &str = "index.json";
const MANIFEST: &str = "manifest.json";
/// How compressed files begin.
const GZIP: [u8; 2] = [0x1f, 0x8b];
const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// Largest file that describes others.
const JSON_BYTES_MAX: u64 = 16 << 20;
/// Most indexes that lead from one to the next.
const INDEXES_MAX: usize = 4;

/// Where the files of an image of containers are.
pub(super) enum Source {
    Folder(PathBuf),
    Tar {
        file: PathBuf,
        /// Where in it each file begins, and its size.
        places: BTreeMap<String, (u64, u64)>,
    },
}

/// The verified layers of a source, and the file system that they make.
pub(super) struct Layers<'a> {
    source: &'a Source,
    /// The lowest first; empty for a plain archive.
    names: Vec<String>,
    pub(super) tree: Tree,
}

impl Layers<'_> {
    /// Writes the file system as one archive.
    pub(super) fn write(&self, to: impl Write) -> Result<()> {
        let name = |layer: usize| self.names.get(layer).map(String::as_str);
        self.tree.write(|layer| self.source.layer(name(layer)).map(Archive::new), to)
    }
}

impl Source {
    /// That of an archive.
    pub(super) fn tar(path: &Path) -> Result<Self> {
        let file = File::open(path)?;
        let (mut archive, mut places, mut links) =
            (Archive::new(&file), BTreeMap::new(), Vec::new());
        while let Some((name, inode)) = archive.next_entry()? {
            let name = relative(&name)?.display().to_string();
            if inode.kind.is_file() {
                places.insert(name, ((&file).stream_position()?, inode.size));
            } else {
                links.push((name, inode.target.display().to_string()));
            }
        }
        // `docker save` writes a layer that comes again as a link to `../ID/layer.tar`.
        for (name, target) in links {
            let place = places.get(target.trim_start_matches(['.', '/'])).copied();
            places.extend(place.map(|place| (name, place)));
        }
        Ok(Self::Tar { file: path.to_owned(), places })
    }

    /// Whether it is an OCI layout. A file system may have an `index.json` of its own.
    pub(super) fn is_layout(&self) -> bool {
        self.open("oci-layout").is_ok() || self.mentions(INDEX, "\"manifests\"")
    }

    /// Searches the text, so that a damaged image is refused and not packed as a file system.
    fn mentions(&self, name: &str, key: &str) -> bool {
        self.bytes(name).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(key))
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read>> {
        let named = || format!("the image lacks {name}");
        match self {
            Self::Folder(folder) => {
                Ok(Box::new(File::open(folder.join(name)).with_context(named)?))
            }
            Self::Tar { file, places } => {
                let (start, size) =
                    *places.get(name.trim_start_matches("./")).with_context(named)?;
                let mut file = File::open(file).with_context(named)?;
                file.seek(SeekFrom::Start(start)).with_context(named)?;
                Ok(Box::new(file.take(size)))
            }
        }
    }

    fn bytes(&self, name: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.open(name)?.take(JSON_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Reads an index, manifest or config, and verifies it if it is named by its digest.
    fn json(&self, name: &str) -> Result<Json> {
        let bytes = self.bytes(name)?;
        if let Some(digest) = name.split(['/', ':', '.']).find_map(Digest::new) {
            verify(name, bytes.as_slice(), &digest)?;
        }
        serde_json::from_slice(&bytes)
            .with_context(|| format!("{name} of the image cannot be read"))
    }

    /// The names of the config and of the layers; `None` for a plain archive.
    fn manifest(&self) -> Result<Option<(Option<String>, Vec<String>)>> {
        if self.is_layout() {
            let mut at = self.json(INDEX)?;
            for _ in 0..INDEXES_MAX {
                if at["manifests"].is_null() {
                    let layers = items(&at["layers"]).iter().map(place).collect::<Result<_>>()?;
                    return Ok(Some((at.get("config").map(place).transpose()?, layers)));
                }
                at = self.json(&place(ours(items(&at["manifests"]))?)?)?;
            }
            bail!("the indexes of the image name no manifest");
        }
        if !self.mentions(MANIFEST, "\"Layers\"") && !self.mentions(MANIFEST, "\"RepoTags\"") {
            return Ok(None);
        }
        let images = self.json(MANIFEST)?;
        let [image] = items(&images) else { bail!("the archive has several images; save one") };
        let layers = serde_json::from_value(image["Layers"].clone()).context(MANIFEST)?;
        Ok(Some((image["Config"].as_str().map(str::to_owned), layers)))
    }

    /// A decompressed layer; without a name, the source itself.
    fn layer(&self, name: Option<&str>) -> Result<Box<dyn Read>> {
        decompressed(match (name, self) {
            (Some(name), _) => self.open(name)?,
            (None, Self::Tar { file, .. }) => Box::new(File::open(file)?),
            (None, Self::Folder(_)) => bail!("the image has no layers"),
        })
    }

    /// Verifies the layers and applies them in order.
    pub(super) fn read(&self) -> Result<Layers<'_>> {
        let mut tree = Tree::default();
        let Some((config, names)) = self.manifest()? else {
            tree.apply(Archive::new(self.layer(None)?), false)?;
            return Ok(Layers { source: self, names: Vec::new(), tree });
        };
        let config = config.map(|name| self.json(&name)).transpose()?.unwrap_or_default();
        check_platform(&config)?;
        let contents = items(&config["rootfs"]["diff_ids"]);
        ensure!(
            contents.is_empty() || contents.len() == names.len(),
            "the manifest and the config of the image list different layers; export it again"
        );
        for (index, name) in names.iter().enumerate() {
            let named = || format!("layer {name}");
            if let Some(digest) = name.strip_prefix("blobs/sha256/").and_then(Digest::new) {
                verify(&named(), self.open(name)?, &digest)?;
            }
            if let Some(content) = contents.get(index) {
                verify(&named(), self.layer(Some(name))?, &digest(content)?)?;
            }
            tree.apply(Archive::new(self.layer(Some(name))?), true).with_context(named)?;
        }
        Ok(Layers { source: self, names, tree })
    }
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map_or_default(Vec::as_slice)
}

fn verify(name: &str, content: impl Read, expected: &Digest) -> Result<()> {
    let found = Digest::of(content).with_context(|| format!("cannot read {name}"))?;
    ensure!(
        found == *expected,
        "{name} is damaged: its digest is {found}, not {expected}; pull or export the image again"
    );
    Ok(())
}

fn check_platform(platform: &Json) -> Result<()> {
    let field = |name: &str| platform[name].as_str().filter(|value| !value.is_empty());
    let os = field("os").unwrap_or("linux");
    ensure!(os == "linux", "the image is for {os}; use an image for linux");
    field("architecture").map_or(Ok(()), |found| architecture::check("the image", found))
}

/// The manifest for machines like this one.
fn ours(manifests: &[Json]) -> Result<&Json> {
    let arch = architecture::native();
    let mut fitting = manifests.iter().filter(|one| {
        one["platform"]["architecture"] == arch && check_platform(&one["platform"]).is_ok()
    });
    match (manifests, fitting.next(), fitting.next()) {
        ([one], ..) | (_, Some(one), None) => check_platform(&one["platform"]).map(|()| one),
        (_, None, _) if manifests.iter().all(|one| one["platform"].is_object()) => {
            bail!("the image has nothing for {arch}; use an image for linux/{arch}")
        }
        _ => bail!("there are several images for {arch}; save one"),
    }
}

fn digest(text: &Json) -> Result<Digest> {
    let known = text.as_str().and_then(|text| Digest::new(text.strip_prefix("sha256:")?));
    known.with_context(|| format!("the image names {text}, which is not a SHA-256 digest"))
}

/// Where a layout has what a descriptor speaks of.
fn place(descriptor: &Json) -> Result<String> {
    Ok(format!("blobs/sha256/{}", digest(&descriptor["digest"])?))
}

pub(super) fn is_compressed(head: &[u8]) -> bool {
    // A zstd stream may begin with a skippable frame, as that of pzstd does.
    head.starts_with(&GZIP)
        || head.starts_with(&ZSTD)
        || matches!(head, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..])
}

/// The content of a file that may be compressed with gzip or zstd.
pub(super) fn decompressed<'a>(file: impl Read + 'a) -> Result<Box<dyn Read + 'a>> {
    let mut bytes = BufReader::new(file);
    Ok(match bytes.fill_buf()? {
        head if head.starts_with(&GZIP) => Box::new(MultiGzDecoder::new(bytes)),
        head if is_compressed(head) => Box::new(zstd::Decoder::with_buffer(bytes)?),
        _ => Box::new(bytes),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;
    use tar::{Archive, Builder, EntryType};

    use super::*;

    /// An archive of files with their content; a name that ends in `/` is a folder, a content that
    /// begins with `->` a link to what follows.
    fn archive(files: &[(&str, &str)]) -> Vec<u8> {
        let mut builder = Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o755);
            header.set_uid(7);
            if let Some(target) = content.strip_prefix("->") {
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                builder.append_link(&mut header, name, target).unwrap();
                continue;
            }
            let is_folder = name.ends_with('/');
            header.set_entry_type(if is_folder {
                EntryType::Directory
            } else {
                EntryType::Regular
            });
            header.set_size(content.len() as u64);
            builder.append_data(&mut header, name, content.as_bytes()).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(bytes).unwrap();
        packed.finish().unwrap()
    }

    /// What a source makes: each path with its content or the target of its link, in order.
    fn made(source: &Source) -> Vec<(String, String)> {
        let mut bytes = Vec::new();
        source.read().unwrap().write(&mut bytes).unwrap();
        let mut archive = Archive::new(bytes.as_slice());
        let entries = archive.entries().unwrap().map(|entry| {
            let mut entry = entry.unwrap();
            assert!(entry.header().uid().unwrap() == 7 || entry.link_name_bytes().is_some());
            let path = entry.path().unwrap().display().to_string();
            let mut content = String::new();
            entry.read_to_string(&mut content).unwrap();
            let link = entry.link_name().unwrap();
            (path, link.map_or(content, |target| format!("->{}", target.display())))
        });
        let mut made: Vec<(String, String)> = entries.collect();
        made.sort_unstable();
        made
    }

    fn expected(files: &[(&str, &str)]) -> Vec<(String, String)> {
        let plain = |path: &str| path.trim_end_matches('/').to_owned();
        files.iter().map(|(path, content)| (plain(path), (*content).to_owned())).collect()
    }

    #[test]
    fn a_layer_may_come_twice_and_a_file_hides_a_folder_of_all_layers_below() {
        let layer = |files| String::from_utf8(archive(files)).unwrap();
        let saved = archive(&[
            ("manifest.json", r#"[{"Layers": ["1/l", "2/l", "3/l", "4/l"]}]"#),
            ("1/l", &layer(&[("d", "a file")])),
            ("2/l", &layer(&[("d/", ""), ("d/a", "a")])),
            ("3/l", &layer(&[("d/", ""), ("d/b", "b")])),
            ("4/l", "->../1/l"),
        ]);
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, saved).unwrap();
        assert_eq!(made(&Source::tar(file.path()).unwrap()), expected(&[("d", "a file")]));
    }

    #[test]
    fn layers_replace_remove_and_empty_what_is_below_them() {
        let folder = tempfile::tempdir().unwrap();
        let lower = archive(&[
            ("./etc/", ""),
            ("./etc/motd", "old"),
            ("./etc/kept", "kept"),
            ("./opt/", ""),
            ("./opt/a/", ""),
            ("./opt/a/b", "gone"),
            ("./tool", "v1"),
            ("./tool-1", "->./tool"),
            ("./tool-2", "->./tool"),
            ("./var/", ""),
            ("./var/log", "a file"),
        ]);
        let upper = archive(&[
            ("etc/motd", "new"),
            ("opt/", ""),
            ("opt/.wh..wh..opq", ""),
            ("opt/c", "c"),
            (".wh.tool", ""),
            ("var/log/", ""),
            ("var/log/x", "x"),
        ]);
        let sum = [
            ("etc/", ""),
            ("etc/kept", "kept"),
            ("etc/motd", "new"),
            ("opt/", ""),
            ("opt/c", "c"),
            ("tool-1", "v1"),
            ("tool-2", "->tool-1"),
            ("var/", ""),
            ("var/log/", ""),
            ("var/log/x", "x"),
        ];
        // As a layout, packed, behind an index for several machines.
        let blobs = folder.path().join("blobs/sha256");
        fs::create_dir_all(&blobs).unwrap();
        let put = |bytes: &[u8]| {
            let digest = Digest::of(bytes).unwrap();
            fs::write(blobs.join(digest.as_str()), bytes).unwrap();
            json!({ "digest": format!("sha256:{digest}") })
        };
        let layers = [put(&gzip(&lower)), put(&upper)];
        let manifest = put(json!({ "layers": layers }).to_string().as_bytes());
        let arch = architecture::native();
        let ours = json!({ "digest": manifest["digest"], "platform": { "architecture": arch } });
        let other = json!({ "digest": "sha256:", "platform": { "architecture": "vax" } });
        let index = put(json!({ "manifests": [other, ours] }).to_string().as_bytes());
        let index = json!({ "manifests": [index] }).to_string();
        fs::write(folder.path().join(INDEX), index).unwrap();
        assert_eq!(made(&Source::Folder(folder.path().to_owned())), expected(&sum));

        // As `docker save` wrote it.
        let mut saved = Builder::new(Vec::new());
        let manifest = json!([{ "Layers": ["a/layer.tar", "b/layer.tar"] }]).to_string();
        let files: [(&str, &[u8]); 3] =
            [("a/layer.tar", &lower), ("b/layer.tar", &upper), (MANIFEST, manifest.as_bytes())];
        for (name, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            saved.append_data(&mut header, name, content).unwrap();
        }
        let file = folder.path().join("saved.tar");
        fs::write(&file, saved.into_inner().unwrap()).unwrap();
        assert_eq!(made(&Source::tar(&file).unwrap()), expected(&sum));
    }

    #[test]
    fn a_plain_archive_is_a_file_system() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("root.tar");
        fs::write(&file, archive(&[("bin/", ""), ("bin/sh", "sh")])).unwrap();
        let source = Source::tar(&file).unwrap();
        assert_eq!(made(&source), expected(&[("bin/", ""), ("bin/sh", "sh")]));
        let text = folder.path().join("text");
        fs::write(&text, "x".repeat(2_000)).unwrap();
        assert!(Source::tar(&text).is_err());
    }
}
