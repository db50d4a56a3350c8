//! Reads the program headers of 64-bit little-endian ELF files; see elf(5).

const MACHINE_AT: usize = 18;
/// The table of segments: where it begins, the size of a row, and how many there are.
const TABLE_AT: usize = 32;
const ROW_SIZE_AT: usize = 54;
const ROWS_AT: usize = 56;
/// The kind of the segment that names the loader of libraries.
const INTERPRETER: u64 = 3;

/// One segment: its kind, and where in the file it is.
struct Segment {
    kind: u64,
    start: usize,
    end: usize,
}

fn number(program: &[u8], at: usize, size: usize) -> Option<u64> {
    let bytes = program.get(at..at.checked_add(size)?)?;
    Some(bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn segments(program: &[u8]) -> Option<Vec<Segment>> {
    if !program.starts_with(b"\x7fELF\x02\x01") {
        return None;
    }
    let place = |at, size| usize::try_from(number(program, at, size)?).ok();
    let (table, size, rows) = (place(TABLE_AT, 8)?, place(ROW_SIZE_AT, 2)?, place(ROWS_AT, 2)?);
    let row = |row: usize| {
        let at = table.checked_add(row * size)?;
        let start = place(at.checked_add(8)?, 8)?;
        let end = start.checked_add(place(at + 32, 8)?)?;
        Some(Segment { kind: number(program, at, 4)?, start, end })
    };
    (0..rows).map(row).collect()
}

/// What of a program is loaded when it runs: what follows is for debuggers, and most of it.
pub fn loaded(program: &[u8]) -> &[u8] {
    let segments = segments(program).unwrap_or_default();
    let end = segments.iter().map(|segment| segment.end).max().unwrap_or(program.len());
    program.get(..end).unwrap_or(program)
}

/// The architecture of a program, by Rust's name for it; `None` if the file is no such program.
pub fn architecture(program: &[u8]) -> Option<&'static str> {
    segments(program)?;
    Some(match number(program, MACHINE_AT, 2)? {
        21 => "powerpc64",
        62 => "x86_64",
        183 => "aarch64",
        243 => "riscv64",
        258 => "loongarch64",
        _ => "an unknown architecture",
    })
}

/// The loader that a program names; `None` where it needs no libraries.
pub fn interpreter(program: &[u8]) -> Option<&str> {
    let segment = segments(program)?.into_iter().find(|segment| segment.kind == INTERPRETER)?;
    let name = std::str::from_utf8(program.get(segment.start..segment.end)?).ok()?;
    Some(name.trim_end_matches('\0'))
}
