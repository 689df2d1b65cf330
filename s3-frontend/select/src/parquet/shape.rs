//! Puts the values of the columns together to structs, lists and maps, by their levels.

use super::column::Column;
use super::damage::invalid;
use super::types::Meaning;
use crate::error::{Code, Error, Result};
use crate::limits::RECORD_BYTES_MAX;
use crate::value::Value;
use ::parquet::basic::{ConvertedType, Repetition};
use ::parquet::schema::types::{SchemaDescriptor, Type};
use std::ops::Range;

/// What a value counts for the length of its record, beside its text.
const VALUE_BYTES: usize = 4;

pub(super) struct Field {
    pub(super) name: String,
    repetition: Repetition,
    /// With this definition level it is there, and with this repetition level it goes on.
    levels: (i16, i16),
    /// The numbers of its columns.
    pub(super) leaves: Range<usize>,
    shape: Shape,
}

enum Shape {
    Value(Meaning),
    Struct(Vec<Field>),
    /// A group that only wraps one field, and stands for that.
    Wrapper(Box<Field>),
    /// Its repeated field has the keys and the values.
    Map(Box<Field>),
}

/// The fields of a record.
pub(super) fn fields_of(schema: &SchemaDescriptor) -> Vec<Field> {
    children(schema, schema.root_schema(), (0, 0), &mut 0)
}

fn children(
    schema: &SchemaDescriptor,
    group: &Type,
    levels: (i16, i16),
    next_leaf: &mut usize,
) -> Vec<Field> {
    let is_list = group.get_basic_info().converted_type() == ConvertedType::LIST;
    let all = group.get_fields().iter().map(|child| field(schema, (child, is_list), levels, next_leaf));
    all.filter(|field| !field.leaves.is_empty()).collect()
}

fn field(
    schema: &SchemaDescriptor,
    (of, is_in_list): (&Type, bool),
    above: (i16, i16),
    next_leaf: &mut usize,
) -> Field {
    let (info, first) = (of.get_basic_info(), *next_leaf);
    let repetition = if info.has_repetition() { info.repetition() } else { Repetition::REQUIRED };
    let levels = (
        above.0 + i16::from(repetition != Repetition::REQUIRED),
        above.1 + i16::from(repetition == Repetition::REPEATED),
    );
    let shape = if of.is_primitive() {
        *next_leaf += 1;
        Shape::Value(Meaning::of(&schema.column(first)))
    } else {
        // Older writers have no level between a list and its structs, and name them so.
        let wraps_item = is_in_list && of.name() != "array" && !of.name().ends_with("_tuple");
        match (<[Field; 1]>::try_from(children(schema, of, levels, next_leaf)), info.converted_type()) {
            (Ok([only]), ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE)
                if only.repetition == Repetition::REPEATED =>
            {
                Shape::Map(Box::new(only))
            }
            (Ok([only]), kind) if kind == ConvertedType::LIST || wraps_item => Shape::Wrapper(Box::new(only)),
            (Ok(only), _) => Shape::Struct(only.into()),
            (Err(all), _) => Shape::Struct(all),
        }
    };
    Field { name: of.name().to_owned(), repetition, levels, leaves: first..*next_leaf, shape }
}

fn column(columns: &mut [Option<Box<Column>>], at: usize) -> Result<&mut Column> {
    columns.get_mut(at).and_then(Option::as_deref_mut).ok_or_else(|| invalid("a column is missing."))
}

impl Field {
    /// If it is one value in each record.
    pub(super) fn meaning(&self) -> Option<Meaning> {
        match self.shape {
            Shape::Value(meaning) if self.repetition != Repetition::REPEATED => Some(meaning),
            _ => None,
        }
    }

    /// Its next value. Adds to `bytes`, the length of the record.
    pub(super) fn read(
        &self,
        columns: &mut [Option<Box<Column>>],
        bytes: &mut usize,
    ) -> Result<Value<'static>> {
        let is_repeated = self.repetition == Repetition::REPEATED;
        if column(columns, self.leaves.start)?.definition()? < self.levels.0 {
            *bytes += self.leaves.len();
            self.leaves.clone().try_for_each(|at| column(columns, at)?.skip())?;
            return Ok(if is_repeated { Value::List(Vec::new()) } else { Value::Null });
        }
        if !is_repeated {
            return self.content(columns, bytes);
        }
        let mut items = vec![self.content(columns, bytes)?];
        while column(columns, self.leaves.start)?.repetition() >= self.levels.1 {
            items.push(self.content(columns, bytes)?);
        }
        Ok(Value::List(items))
    }

    fn content(&self, columns: &mut [Option<Box<Column>>], bytes: &mut usize) -> Result<Value<'static>> {
        let value = match &self.shape {
            Shape::Value(meaning) => {
                let value = meaning.value(&column(columns, self.leaves.start)?.take()?, &self.name)?;
                *bytes += value.weight() as usize;
                value
            }
            Shape::Wrapper(only) => only.read(columns, bytes)?,
            Shape::Struct(fields) => {
                *bytes += fields.iter().map(|field| field.name.len()).sum::<usize>();
                Value::Object(
                    fields
                        .iter()
                        .map(|field| Ok((field.name.clone().into(), field.read(columns, bytes)?)))
                        .collect::<Result<_>>()?,
                )
            }
            Shape::Map(entries) => {
                let Value::List(entries) = entries.read(columns, bytes)? else {
                    return Err(invalid("a map has no entries."));
                };
                let pairs = entries.into_iter().filter_map(|entry| {
                    let Value::Object(both) = entry else { return None };
                    let mut both = both.into_iter().map(|(_, value)| value);
                    Some(match both.next()? {
                        Value::List(_) | Value::Object(_) => Err(Code::UnsupportedParquetType
                            .because("The keys of a map are lists, structs or maps.")),
                        key => Ok((key.into_text(), both.next().unwrap_or(Value::Null))),
                    })
                });
                Value::Object(pairs.collect::<Result<_>>()?)
            }
        };
        *bytes += VALUE_BYTES;
        if *bytes > RECORD_BYTES_MAX { Err(Error::record_too_long("")) } else { Ok(value) }
    }
}
