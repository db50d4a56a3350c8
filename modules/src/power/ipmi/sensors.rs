//! What a BMC measures (IPMI 2.0, chapters 33, 35, 36 and 43): it lists its sensors as records,
//! which say how a byte that is read becomes a value. Functions from bytes to values.

use super::frame::Request;
use crate::{
    node::thermal::Limits,
    power::measured::{Health, Measured, Quantity},
};

/// The groups of commands.
const STORAGE: u8 = 0x0a;
const SENSORS: u8 = 0x04;
const GROUP: u8 = 0x2c;
/// The body of DCMI, within the commands of groups.
const DCMI: u8 = 0xdc;
/// What is told in the place of the record after the last one.
pub(super) const LAST: u16 = 0xffff;
/// The bytes of a record before its body, the last of which is the length of that.
pub(super) const HEAD: u8 = 5;
/// A record with all that it takes to read a sensor.
const FULL: u8 = 0x01;

fn request(function: u8, command: u8, data: &[u8]) -> Request {
    Request { function, lun: 0, command, data: data.to_vec() }
}

/// How many records there are, and when one was added or erased.
pub(super) fn repository() -> Request {
    request(STORAGE, 0x20, &[])
}

/// What of an answer to [`repository`] changes when the records do.
pub(super) fn edition(data: &[u8]) -> Option<Vec<u8>> {
    Some([data.get(1..3)?, data.get(5..13)?].concat())
}

/// Asks that records stay as they are for as long as they are being read.
pub(super) fn reserve() -> Request {
    request(STORAGE, 0x22, &[])
}

/// Asks for some bytes of a record.
pub(super) fn record(reservation: [u8; 2], id: u16, offset: u8, count: u8) -> Request {
    let id = id.to_le_bytes();
    request(STORAGE, 0x23, &[reservation[0], reservation[1], id[0], id[1], offset, count])
}

/// The next record, and the bytes that were asked for.
pub(super) fn told(data: &[u8]) -> Option<(u16, &[u8])> {
    let (next, bytes) = data.split_first_chunk()?;
    Some((u16::from_le_bytes(*next), bytes))
}

/// Asks how much power the machine draws.
pub(super) fn power() -> Request {
    request(GROUP, 0x02, &[DCMI, 1, 0, 0])
}

/// What was answered to [`power`], in watts.
pub(super) fn watts(data: &[u8]) -> Option<f64> {
    match data {
        &[DCMI, low, high, ..] => Some(u16::from_le_bytes([low, high]).into()),
        _ => None,
    }
}

/// A sensor of which the value can be read.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Sensor {
    lun: u8,
    number: u8,
    name: String,
    quantity: Quantity,
    is_signed: bool,
    factor: f64,
    offset: f64,
    /// The mask of readable thresholds, then the raw upper warning, critical and fatal ones.
    thresholds: [u8; 4],
    /// Whether the BMC answers a request for the current thresholds.
    has_current_thresholds: bool,
}

impl Sensor {
    /// Reads a record; nothing where it is none of a temperature or a fan on the BMC itself, or
    /// where its values are no straight line.
    pub(super) fn of(record: &[u8]) -> Option<Self> {
        let byte = |place: usize| record.get(place).copied();
        let is_ours = byte(3)? == FULL && byte(5)? == 0x20;
        let quantity = match (byte(12)?, byte(21)?) {
            (0x01, 1) => Quantity::Celsius,
            (0x04, 18) => Quantity::Rpm,
            _ => return None,
        };
        // Two's complement, or no sign; nothing that is not a number, and no logarithm.
        let format = byte(20)? >> 6;
        if !is_ours || !matches!(format, 0 | 2) || byte(23)? & 0x7f != 0 {
            return None;
        }
        let ten_bits = |low: u8, high: u8| {
            let value = i16::from(low) | i16::from(high >> 6) << 8;
            f64::from(if value >= 512 { value - 1_024 } else { value })
        };
        let half = |bits: u8| i32::from(if bits >= 8 { i16::from(bits) - 16 } else { bits.into() });
        let (slope, start) = (ten_bits(byte(24)?, byte(25)?), ten_bits(byte(26)?, byte(27)?));
        let (result, start_power) = (half(byte(29)? >> 4), half(byte(29)? & 0x0f));
        let scale = 10_f64.powi(result);
        let length = usize::from(byte(47)? & 0x1f);
        let name = record.get(48..)?.iter().take(length).map(|byte| char::from(*byte));
        Some(Self {
            lun: byte(6)? & 0x03,
            number: byte(7)?,
            name: name.collect(),
            quantity,
            is_signed: format == 2,
            factor: slope * scale,
            offset: start * 10_f64.powi(start_power) * scale,
            thresholds: [byte(18)?, byte(38)?, byte(37)?, byte(36)?],
            has_current_thresholds: matches!(byte(11)? >> 2 & 0x03, 1 | 2),
        })
    }

    /// Asks for its value.
    pub(super) fn read(&self) -> Request {
        Request { lun: self.lun, ..request(SENSORS, 0x2d, &[self.number]) }
    }

    /// Asks for the current thresholds of a temperature, which may differ from its record.
    pub(super) fn read_thresholds(&self) -> Option<Request> {
        let is_needed = self.has_current_thresholds && self.quantity == Quantity::Celsius;
        is_needed.then(|| Request { command: 0x27, ..self.read() })
    }

    fn convert(&self, raw: u8) -> f64 {
        let raw = if self.is_signed { f64::from(raw.cast_signed()) } else { f64::from(raw) };
        raw.mul_add(self.factor, self.offset)
    }

    fn limits(&self, [mask, warning, critical, fatal]: [u8; 4]) -> Limits {
        let all = [(0x08, warning), (0x10, critical), (0x20, fatal)];
        Limits::reported(all.map(|(bit, raw)| (mask & bit != 0).then(|| self.convert(raw))))
    }

    /// Takes the answers to both requests, if there is a value in them.
    pub(super) fn take(&self, data: &[u8], thresholds: &[u8], measured: &mut Measured) {
        let &[raw, flags, ref states @ ..] = data else { return };
        // It is scanned, and has been.
        if flags & 0x40 == 0 || flags & 0x20 != 0 {
            return;
        }
        let current = match *thresholds {
            [mask, _, _, _, warning, critical, fatal, ..] => [mask, warning, critical, fatal],
            _ => self.thresholds,
        };
        let limits = self.limits(current).or(self.limits(self.thresholds));
        measured.add_with_limits(self.quantity, &self.name, self.convert(raw), limits);
        measured.is_at_best(match states.first().unwrap_or(&0) & 0x3f {
            0 => Health::Ok,
            // Beyond the first limit, below or above.
            limits if limits & !0x09 == 0 => Health::Warning,
            _ => Health::Critical,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The temperature of the simulator's own example.
    const EXAMPLE: [u8; 54] = [
        0, 0, 0x51, 1, 0x31, 0x20, 0, 1, 3, 1, 0x67, 0x88, 1, 1, 0xc0, 0x0f, 0xc0, 0x7f, 0x38,
        0x38, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 3, 0x60, 0xb0, 0, 0xb0, 0, 0xa0, 0x90, 0x70, 0, 0, 0,
        0, 0, 0, 0, 0, 0xc6, b'D', b'J', b't', b'e', b'm', b'p',
    ];

    fn with(changes: &[(usize, u8)]) -> [u8; 54] {
        let mut record = EXAMPLE;
        for (place, byte) in changes {
            record[*place] = *byte;
        }
        record
    }

    #[test]
    fn a_byte_becomes_a_value_as_the_record_says() {
        // M, B and their powers of ten; the byte that is read, and what it stands for.
        for (changes, raw, expected) in [
            (&[][..], 0x60, 96.0),
            // (2 * 50 + 3 * 10^1) * 10^-1
            (&[(24, 2), (26, 3), (29, 0xf1)], 50, 13.0),
            // M is -1, over ten bits.
            (&[(24, 0xff), (25, 0xc0)], 10, -10.0),
            (&[(20, 0x80)], 0xfb, -5.0),
        ] {
            let mut measured = Measured::default();
            Sensor::of(&with(changes)).unwrap().take(&[raw, 0xc0, 0xc0], &[], &mut measured);
            assert_eq!(measured.of(Quantity::Celsius, "DJtemp"), Some(expected), "{changes:?}");
            assert_eq!(measured.health(), Some(Health::Ok));
        }
    }

    #[test]
    fn a_sensor_is_read_on_its_lun_with_its_current_or_recorded_limits() {
        let sensor = Sensor::of(&with(&[(6, 1)])).unwrap();
        assert_eq!(sensor.read_thresholds().unwrap().write(0)[1], 0x11);
        for (current, critical) in [(&[][..], 144.0), (&[0x10, 0, 0, 0, 50, 120, 0], 120.0)] {
            let mut measured = Measured::default();
            sensor.take(&[40, 0xc0], current, &mut measured);
            let expected = Limits::reported([Some(112.0), Some(critical), None]);
            assert_eq!(measured.temperatures()[0].limits, expected);
        }
    }

    #[test]
    fn what_is_no_value_is_none() {
        let sensor = Sensor::of(&EXAMPLE).unwrap();
        for (data, health) in [
            (&[][..], None),
            (&[50, 0x00], None),
            (&[50, 0x60], None),
            (&[50, 0xc0, 0xc8], Some(Health::Warning)),
            (&[50, 0xc0, 0xd8], Some(Health::Critical)),
        ] {
            let mut measured = Measured::default();
            sensor.take(data, &[], &mut measured);
            assert_eq!(measured.health(), health, "{data:?}");
        }
        // A compact record, a voltage, a logarithm, another controller's, one that is cut off.
        for changes in [&[(3, 2)], &[(12, 2)], &[(23, 1)], &[(5, 0x2c)]] {
            assert_eq!(Sensor::of(&with(changes)), None, "{changes:?}");
        }
        assert_eq!(Sensor::of(&EXAMPLE[..40]), None);
    }
}
