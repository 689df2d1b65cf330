//! The values of SQL for those of Parquet.

use crate::error::{Code, Result};
use crate::number::Number;
use crate::timestamp::{Timestamp, Unit};
use crate::value::Value;
use ::parquet::basic::{ConvertedType, LogicalType, TimeUnit};
use ::parquet::data_type::{ByteArray, FixedLenByteArray, Int96};
use ::parquet::schema::types::ColumnDescriptor;

const NANOS_OF_DAY: i128 = 86_400 * 1_000_000_000;
/// The Julian day of 1970-01-01.
const UNIX_EPOCH_DAY: i128 = 2_440_588;

/// A value as it is stored.
pub(super) enum Stored {
    Bool(bool),
    Int32(i32),
    Int64(i64),
    /// Unix nanoseconds.
    Int96(i128),
    Float(f32),
    Double(f64),
    Bytes(ByteArray),
}

macro_rules! stored {
    ($($type:ty => $make:expr;)*) => {$(
        impl From<$type> for Stored {
            fn from(value: $type) -> Stored {
                $make(value)
            }
        }
    )*};
}

stored! {
    bool => Stored::Bool;
    i32 => Stored::Int32;
    i64 => Stored::Int64;
    f32 => Stored::Float;
    f64 => Stored::Double;
    ByteArray => Stored::Bytes;
    FixedLenByteArray => |bytes: FixedLenByteArray| Stored::Bytes(bytes.into());
    Int96 => |time: Int96| {
        let [low, high, day] = [0, 1, 2].map(|at| i128::from(time.data()[at]));
        Stored::Int96((day - UNIX_EPOCH_DAY) * NANOS_OF_DAY + (high << 32 | low))
    };
}

/// What the stored values of a column mean.
#[derive(Clone, Copy)]
pub(super) enum Meaning {
    Plain,
    Unsigned,
    Decimal(u8),
    /// The nanoseconds of its unit, and what is shown of it.
    Time(i128, Unit),
    Uuid,
    Unknown,
}

impl Meaning {
    pub(super) fn of(column: &ColumnDescriptor) -> Meaning {
        use ConvertedType::{
            BSON, DATE, DECIMAL, INTERVAL, TIMESTAMP_MICROS, TIMESTAMP_MILLIS, UINT_8, UINT_16, UINT_32,
            UINT_64,
        };
        match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Timestamp(time)), _) if time.unit == TimeUnit::NANOS => {
                Meaning::Time(1, Unit::Second)
            }
            (Some(LogicalType::Uuid), _) => Meaning::Uuid,
            (Some(LogicalType::Float16), _) | (_, BSON | INTERVAL) => Meaning::Unknown,
            (_, TIMESTAMP_MICROS) => Meaning::Time(1000, Unit::Second),
            (_, TIMESTAMP_MILLIS) => Meaning::Time(1_000_000, Unit::Second),
            (_, DATE) => Meaning::Time(NANOS_OF_DAY, Unit::Day),
            (_, DECIMAL) => u8::try_from(column.type_scale()).map_or(Meaning::Unknown, Meaning::Decimal),
            (_, UINT_8 | UINT_16 | UINT_32 | UINT_64) => Meaning::Unsigned,
            _ => Meaning::Plain,
        }
    }

    fn of_int(self, signed: i64, unsigned: u64) -> Option<Value<'static>> {
        Some(match self {
            Meaning::Time(nanos, precision) => {
                Value::Timestamp(Timestamp::of_unix_nanos(i128::from(signed) * nanos, precision)?)
            }
            Meaning::Decimal(scale) => Value::Number(Number::Decimal(signed.into(), scale)),
            Meaning::Unsigned => Value::Number(
                i64::try_from(unsigned).map_or(Number::Decimal(unsigned.into(), 0), Number::Int),
            ),
            _ => Value::int(signed),
        })
    }

    fn of_bytes(self, bytes: &[u8]) -> Option<Value<'static>> {
        match self {
            Meaning::Decimal(scale) => {
                let sign = if bytes.first().is_some_and(|first| *first >= 0x80) { -1 } else { 0 };
                let digits = bytes
                    .iter()
                    .try_fold(sign, |sum: i128, byte| sum.checked_mul(256)?.checked_add((*byte).into()))?;
                Some(Value::Number(Number::Decimal(digits, scale)))
            }
            Meaning::Uuid => {
                let hex = format!("{:032x}", u128::from_be_bytes(bytes.try_into().ok()?));
                Some(Value::Text(
                    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-").into(),
                ))
            }
            Meaning::Unknown => None,
            _ => str::from_utf8(bytes).ok().map(|text| Value::Text(text.to_owned().into())),
        }
    }

    pub(super) fn value(self, stored: &Stored, name: &str) -> Result<Value<'static>> {
        let value = match stored {
            Stored::Bool(value) => Some(Value::Bool(*value)),
            Stored::Int32(int) => self.of_int((*int).into(), int.cast_unsigned().into()),
            Stored::Int64(int) => self.of_int(*int, int.cast_unsigned()),
            Stored::Int96(nanos) => Timestamp::of_unix_nanos(*nanos, Unit::Second).map(Value::Timestamp),
            // So that 1.1 does not become 1.100000023841858.
            Stored::Float(float) => {
                float.to_string().parse().ok().map(|float| Value::Number(Number::Float(float)))
            }
            Stored::Double(float) => Some(Value::Number(Number::Float(*float))),
            Stored::Bytes(bytes) => self.of_bytes(bytes.data()),
        };
        value.ok_or_else(|| {
            Code::UnsupportedParquetType.because(format!("The field {name} is neither text in UTF-8, a number of up to 38 digits, nor a time in the years 1 to 9999."))
        })
    }
}
