//! Reads tar archives in the V7, ustar, GNU and PAX formats.
//!
//! The tar crate only decodes the header fields. Its own reader splits PAX records at newlines,
//! which loses binary attributes, and does not know the three PAX formats of sparse files.

mod inode;

use std::{
    collections::{BTreeMap, VecDeque},
    ffi::OsStr,
    fs::File,
    io::{self, Error, Read, Result, Seek as _, SeekFrom},
    ops::Range,
    os::unix::ffi::OsStrExt as _,
    path::{Component, Path, PathBuf},
    str::FromStr,
};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use percent_encoding::percent_decode;
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

pub use self::inode::Inode;
use self::inode::XATTR_RECORD;

/// The extended attribute that holds the access list of a file.
pub const ACCESS_ACL: &[u8] = b"system.posix_acl_access";
/// The extended attribute that holds the access list which a directory passes on.
pub const DEFAULT_ACL: &[u8] = b"system.posix_acl_default";
const BLOCK_BYTES: u64 = 512;
/// The largest extended header or sparse map.
const HEADER_BYTES_MAX: u64 = 16 << 20;
/// The error for an archive that ends too early.
pub const TRUNCATED: &str = "the archive is truncated; copy or create it again";
const SPARSE_MAP: &str = "GNU.sparse.map";

/// An archive. Reading from it gives the content of the current entry, with zeros for holes.
pub struct Archive<R> {
    /// Limited to the rest of the current entry.
    input: io::Take<R>,
    padding: u64,
    global: Records,
    /// The parts of the current file that are stored and not read yet.
    extents: VecDeque<Range<u64>>,
    unread: Range<u64>,
}

/// The records of PAX headers.
#[derive(Clone, Default)]
struct Records(BTreeMap<Vec<u8>, Vec<u8>>);

impl<R: Read> Archive<R> {
    /// Reads an archive that is not compressed.
    pub fn new(input: R) -> Self {
        let (global, extents) = (Records::default(), VecDeque::new());
        Self { input: input.take(0), padding: 0, global, extents, unread: 0..0 }
    }

    /// Advances to the next file. Its name is as the archive has it; see [`relative`].
    pub fn next_entry(&mut self) -> Result<Option<(PathBuf, Inode)>> {
        let mut records = self.global.clone();
        while let Some(header) = self.next_header()? {
            match header.entry_type().as_byte() {
                b'x' | b'X' => records.parse(&self.extension(&header)?)?,
                b'g' => {
                    let bytes = self.extension(&header)?;
                    self.global.parse(&bytes)?;
                    records.parse(&bytes)?;
                }
                kind @ (b'L' | b'K') => {
                    let name = self.extension(&header)?.into_iter().take_while(|byte| *byte != 0);
                    let key = if kind == b'L' { "path" } else { "linkpath" };
                    records.0.entry(key.into()).or_insert_with(|| name.collect());
                }
                // A volume label.
                b'V' => {}
                _ => {
                    let short = header.path_bytes();
                    let name = records.get("GNU.sparse.name").or(records.get("path"));
                    let name = name.unwrap_or(&short);
                    let path = PathBuf::from(OsStr::from_bytes(name));
                    let inode = self.open_entry(&header, &records, name.ends_with(b"/"));
                    let inode = inode.map_err(|why| within(path.display(), why))?;
                    return Ok(Some((path, inode)));
                }
            }
        }
        Ok(None)
    }

    /// Writes the current entry into an empty file, and keeps its holes.
    pub fn copy_to(&mut self, mut file: &File) -> Result<()> {
        while let Some(Range { start, end }) = self.extents.pop_front() {
            file.seek(SeekFrom::Start(start))?;
            let copied = io::copy(&mut self.input.by_ref().take(end - start), &mut file)?;
            ensure(copied == end - start, TRUNCATED)?;
        }
        self.unread.start = self.unread.end;
        file.set_len(self.unread.end)
    }

    fn next_header(&mut self) -> Result<Option<Header>> {
        io::copy(&mut self.input, &mut io::sink())?;
        ensure(self.input.limit() == 0, TRUNCATED)?;
        let (mut block, padding) = (Vec::new(), std::mem::take(&mut self.padding));
        let input = self.input.get_mut();
        // Some tools, such as `umoci insert`, write no padding after the last file.
        let padded = io::copy(&mut input.take(padding), &mut io::sink())?;
        ensure(padded == 0 || padded == padding, TRUNCATED)?;
        input.take(BLOCK_BYTES).read_to_end(&mut block)?;
        if block.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        ensure(block.len() as u64 == BLOCK_BYTES, TRUNCATED)?;
        let header = Header::from_byte_slice(&block).clone();
        // The checksum counts its own field as spaces. Old tools added signed bytes.
        block[148..156].fill(b' ');
        let unsigned: i64 = block.iter().map(|byte| i64::from(*byte)).sum();
        let signed: i64 = block.iter().map(|byte| i64::from(byte.cast_signed())).sum();
        let is_valid = header.cksum().is_ok_and(|sum| [unsigned, signed].contains(&sum.into()));
        ensure(is_valid, "it is damaged, or is not a tar archive with a supported compression")?;
        Ok(Some(header))
    }

    fn begin(&mut self, stored: u64) {
        self.input.set_limit(stored);
        self.padding = stored.wrapping_neg() % BLOCK_BYTES;
    }

    fn extension(&mut self, header: &Header) -> Result<Vec<u8>> {
        let (size, mut bytes) = (header.entry_size()?, Vec::new());
        if size > HEADER_BYTES_MAX {
            return Err(invalid(format!("a header is larger than {HEADER_BYTES_MAX} bytes")));
        }
        self.begin(size);
        self.input.read_to_end(&mut bytes)?;
        ensure(self.input.limit() == 0, TRUNCATED)?;
        Ok(bytes)
    }

    fn open_entry(&mut self, header: &Header, records: &Records, has_slash: bool) -> Result<Inode> {
        let stored = records.number("size", &header.as_old().size)?;
        let (kind, stored) = match header.entry_type().as_byte() {
            b'0' | b'7' | b'S' if !has_slash => (EntryType::Regular, stored),
            b'0' | b'D' => (EntryType::Directory, stored),
            b'1'..=b'6' => (header.entry_type(), 0),
            other => {
                let kind = char::from(other);
                return Err(invalid(format!("tar entries of type {kind:?} are not supported")));
            }
        };
        let mut inode = records.inode(header, kind)?;
        self.begin(stored);
        self.extents.clear();
        if kind.is_file() {
            let (size, map) = self.sparse_map(header, records)?;
            let (mut end, mut total) = (0, 0);
            for pair in map.as_chunks::<2>().0.iter().filter(|pair| pair[1] > 0) {
                let next = pair[0].checked_add(pair[1]).filter(|it| pair[0] >= end && *it <= size);
                end = next.ok_or_else(|| invalid("its sparse map is out of order"))?;
                total += pair[1];
                self.extents.push_back(pair[0]..end);
            }
            ensure(total == self.input.limit(), "its sparse map does not match its size")?;
            inode.size = size;
        }
        self.unread = 0..inode.size;
        Ok(inode)
    }

    /// The length of a file, and the offset and length of each part that is stored.
    fn sparse_map(&mut self, header: &Header, records: &Records) -> Result<(u64, Vec<u64>)> {
        if let Some(gnu) = header.as_gnu().filter(|_| header.entry_type().is_gnu_sparse()) {
            let mut map = Vec::new();
            let mut add = |parts: &[GnuSparseHeader]| {
                for part in parts.iter().filter(|part| !part.is_empty()) {
                    map.extend([part.offset()?, part.length()?]);
                }
                Result::Ok(())
            };
            add(&gnu.sparse)?;
            let (mut has_more, mut more) = (gnu.is_extended(), GnuExtSparseHeader::new());
            let mut input = self.input.get_mut().take(HEADER_BYTES_MAX);
            while has_more {
                input
                    .read_exact(more.as_mut_bytes())
                    .map_err(|why| within("cannot read its sparse map", why))?;
                add(more.sparse())?;
                has_more = more.is_extended();
            }
            return Ok((gnu.real_size()?, map));
        }
        let Some(size) = records.get("GNU.sparse.realsize").or(records.get("GNU.sparse.size"))
        else {
            return Ok((self.input.limit(), vec![0, self.input.limit()]));
        };
        let map = if records.get("GNU.sparse.major") == Some(b"1") {
            self.leading_map()
        } else {
            let numbers = records.get(SPARSE_MAP).unwrap_or_default().split(|byte| *byte == b',');
            numbers.filter(|number| !number.is_empty()).map(decimal).collect()
        };
        Ok((decimal(size)?, map.map_err(|why| within("cannot read its sparse map", why))?))
    }

    /// Format 1.0 has the map before the content: a count and as many pairs, one number a line.
    fn leading_map(&mut self) -> Result<Vec<u64>> {
        let (mut numbers, mut line, mut block) = (Vec::<u64>::new(), Vec::new(), [0; 512]);
        let mut input = self.input.by_ref().take(HEADER_BYTES_MAX);
        loop {
            input.read_exact(&mut block)?;
            for byte in block {
                if byte != b'\n' {
                    line.push(byte);
                    continue;
                }
                numbers.push(decimal(&std::mem::take(&mut line))?);
                if numbers.len() as u64 > numbers[0].saturating_mul(2) {
                    return Ok(numbers.split_off(1));
                }
            }
        }
    }
}

impl<R: Read> Read for Archive<R> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let Range { start: at, end } = self.unread;
        let next = self.extents.front().cloned().unwrap_or(end..end);
        let count = if at < next.start {
            io::repeat(0).take(next.start - at).read(buffer)?
        } else {
            self.input.by_ref().take(next.end - at).read(buffer)?
        };
        if count == 0 && at < end && !buffer.is_empty() {
            return Err(invalid(TRUNCATED));
        }
        self.unread.start += count as u64;
        if self.unread.start == next.end {
            self.extents.pop_front();
        }
        Ok(count)
    }
}

impl Records {
    /// Adds records of the form `LENGTH KEY=VALUE\n`.
    fn parse(&mut self, mut bytes: &[u8]) -> Result<()> {
        while bytes.first().is_some_and(|byte| *byte != 0) {
            let record = split(bytes, b' ').and_then(|(length, _)| {
                let (record, rest) = bytes.split_at_checked(decimal(length).ok()?)?;
                Some((split(split(record.strip_suffix(b"\n")?, b' ')?.1, b'=')?, rest))
            });
            let ((key, value), rest) =
                record.ok_or_else(|| invalid("a PAX header is malformed"))?;
            // Sparse format 0.0 repeats these keys, where 0.1 has one list.
            if matches!(key, b"GNU.sparse.offset" | b"GNU.sparse.numbytes") {
                self.0.entry(SPARSE_MAP.into()).or_default().extend(value.iter().chain(b","));
            } else {
                self.0.insert(key.to_vec(), value.to_vec());
            }
            bytes = rest;
        }
        Ok(())
    }

    fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.get(key.as_bytes()).map(Vec::as_slice).filter(|value| !value.is_empty())
    }

    /// The integer part of a record, or else a header field, in octal or signed base 256.
    fn number<T: TryFrom<i128>>(&self, key: &str, field: &[u8]) -> Result<T> {
        let number = match (self.get(key), field) {
            (Some(value), _) => decimal(split(value, b'.').map_or(value, |(whole, _)| whole)).ok(),
            (None, [first @ (0x80 | 0xff), rest @ ..]) => {
                let sign = -i128::from(*first == 0xff);
                Some(rest.iter().fold(sign, |number, byte| number << 8 | i128::from(*byte)))
            }
            (None, _) => {
                let digits = split(field, 0).map_or(field, |(digits, _)| digits).trim_ascii();
                i128::from_str_radix(&format!("0{}", digits.escape_ascii()), 8).ok()
            }
        };
        number
            .and_then(|it| it.try_into().ok())
            .ok_or_else(|| invalid(format!("its {key} is invalid")))
    }

    fn inode(&self, header: &Header, kind: EntryType) -> Result<Inode> {
        let fields = header.as_old();
        let mut inode = Inode {
            mode: self.number::<u32>("mode", &fields.mode)? & 0o7777,
            uid: self.number("uid", &fields.uid)?,
            gid: self.number("gid", &fields.gid)?,
            mtime: self.number("mtime", &fields.mtime)?,
            xattrs: self.xattrs()?,
            ..Inode::new(kind)
        };
        if kind.is_symlink() || kind.is_hard_link() {
            let short = header.link_name_bytes();
            let target = self
                .get("linkpath")
                .or(short.as_deref())
                .ok_or_else(|| invalid("it has no target"))?;
            inode.target = OsStr::from_bytes(target).into();
        } else if kind.is_character_special() || kind.is_block_special() {
            let device = header.device_major()?.zip(header.device_minor()?);
            inode.device = device.ok_or_else(|| invalid("it has no device number"))?;
        }
        Ok(inode)
    }

    fn xattrs(&self) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut xattrs = BTreeMap::new();
        for (key, name) in [
            ("SCHILY.acl.access", ACCESS_ACL),
            ("SCHILY.acl.default", DEFAULT_ACL),
            ("SCHILY.acl.ace", b"system.nfs4_acl".as_slice()),
            ("RHT.security.selinux", b"security.selinux".as_slice()),
        ] {
            xattrs.extend(self.get(key).map(|value| (name.to_vec(), value.to_vec())));
        }
        for (key, value) in &self.0 {
            if let Some(name) = key.strip_prefix(XATTR_RECORD.as_bytes()) {
                xattrs.insert(percent_decode(name).collect(), value.clone());
            } else if let Some(name) = key.strip_prefix(b"LIBARCHIVE.xattr.") {
                let digits = split(value, b'=').map_or(value.as_slice(), |(digits, _)| digits);
                let value =
                    STANDARD_NO_PAD.decode(digits).map_err(|why| invalid(why.to_string()))?;
                xattrs.insert(percent_decode(name).collect(), value);
            }
        }
        Ok(xattrs)
    }
}

fn invalid(why: impl Into<String>) -> Error {
    Error::new(io::ErrorKind::InvalidData, why.into())
}

fn ensure(holds: bool, otherwise: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(invalid(otherwise)) }
}

fn within(context: impl std::fmt::Display, error: Error) -> Error {
    Error::new(error.kind(), format!("{context}: {error}"))
}

fn split(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = bytes.iter().position(|byte| *byte == separator)?;
    Some((&bytes[..at], &bytes[at + 1..]))
}

fn decimal<T: FromStr>(digits: &[u8]) -> Result<T> {
    String::from_utf8_lossy(digits).parse().ok().ok_or_else(|| invalid("a number is malformed"))
}

/// A name relative to the root of the archive, which it must not leave.
pub fn relative(path: &Path) -> Result<PathBuf> {
    let climbs = path.components().any(|part| part == Component::ParentDir);
    if climbs {
        return Err(invalid(format!("the path {} contains `..`", path.display())));
    }
    Ok(path.components().filter(|part| matches!(part, Component::Normal(_))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(records: &[(&str, &str)], content: &[u8]) -> Result<Vec<u8>> {
        let mut builder = tar::Builder::new(Vec::new());
        builder.append_pax_extensions(records.iter().map(|(key, text)| (*key, text.as_bytes())))?;
        let inode = Inode { size: content.len() as u64, ..Inode::new(EntryType::Regular) };
        inode.append(&mut builder, Path::new("f"), content)?;
        let (mut archive, mut read) = (Archive::new(builder.get_ref().as_slice()), Vec::new());
        relative(&archive.next_entry()?.unwrap().0)?;
        archive.read_to_end(&mut read)?;
        Ok(read)
    }

    #[test]
    fn a_sparse_map_must_match_its_file() {
        let sparse = |map| read(&[("GNU.sparse.size", "5"), (SPARSE_MAP, map)], b"ab");
        assert_eq!(sparse("1,1,3,1").unwrap(), b"\0a\0b\0");
        for map in ["3,1,1,1", "4,2", "0,1", "0,3", "0,x", "18446744073709551615,2"] {
            assert!(sparse(map).is_err(), "{map}");
        }
    }

    #[test]
    fn invalid_records_are_refused() {
        for record in [("uid", "4294967296"), ("gid", "-1"), ("size", "999"), ("path", "a/../..")] {
            assert!(read(&[record], b"").is_err(), "{record:?}");
        }
        for bytes in ["0 a=b\n", "7 a=b\n", "5 a=b\n", "5 ab\n"] {
            assert!(Records::default().parse(bytes.as_bytes()).is_err(), "{bytes:?}");
        }
    }

    #[test]
    fn an_extended_header_is_limited() {
        let fitting = usize::try_from(HEADER_BYTES_MAX).unwrap() - "16777216 comment=\n".len();
        assert!(read(&[("comment", &"x".repeat(fitting))], b"").is_ok());
        assert!(read(&[("comment", &"x".repeat(fitting + 1))], b"").is_err());
    }
}
