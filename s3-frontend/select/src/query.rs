//! A query after its SQL was read.

use crate::cast::Type;
use crate::error::{Code, Error};
use crate::functions::Function;
use crate::number::Arithmetic;
use crate::value::Value;
use std::cmp::Ordering;

#[derive(Debug, Default)]
pub(crate) struct Query {
    pub(crate) results: Vec<Selected>,
    /// The path after `S3Object[*]`.
    pub(crate) from: Vec<Step>,
    pub(crate) filter: Option<Expr>,
    pub(crate) limit: Option<u64>,
    /// The fields of a record that paths begin with.
    pub(crate) columns: Vec<Name>,
    /// Whether something needs all fields.
    pub(crate) needs_all: bool,
    /// If there are any, the result is one record. Each has its argument, or none for `COUNT(*)`.
    pub(crate) aggregates: Vec<(Aggregate, Option<Expr>)>,
}

#[derive(Debug)]
pub(crate) enum Selected {
    /// All fields of a value.
    All(Expr),
    Named(String, Expr),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aggregate {
    Average,
    Count,
    Maximum,
    Minimum,
    Sum,
}

/// The name of a field. Unless it is quoted, upper and lower case are the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) text: String,
    is_quoted: bool,
    is_ascii: bool,
}

impl Name {
    pub(crate) fn new(text: String, is_quoted: bool) -> Name {
        Name { is_ascii: text.is_ascii(), text, is_quoted }
    }

    /// This is asked for each member of each record of JSON, and the length mostly decides.
    #[inline]
    pub(crate) fn fits(&self, field: &str) -> bool {
        match self.is_quoted {
            true => self.text == field,
            false if self.is_ascii => self.text.eq_ignore_ascii_case(field),
            false => self.has_letters_of(field),
        }
    }

    #[inline(never)]
    fn has_letters_of(&self, field: &str) -> bool {
        fn lower(text: &str) -> impl Iterator<Item = char> {
            text.chars().flat_map(char::to_lowercase)
        }
        lower(&self.text).eq(lower(field))
    }

    /// Which of these fields it names. Fails if that is not clear.
    pub(crate) fn find<'a>(&self, fields: impl Iterator<Item = &'a str>) -> Result<Option<usize>, Error> {
        let mut found = fields.enumerate().filter(|(_, field)| self.fits(field)).map(|(at, _)| at);
        match (found.next(), found.next()) {
            (first, None) => Ok(first),
            _ => Err(self.is_ambiguous()),
        }
    }

    pub(crate) fn is_ambiguous(&self) -> Error {
        Code::AmbiguousFieldName.because(format!(
            "Several fields are called {}. In double quotes, upper and lower case differ.",
            self.text
        ))
    }

    /// The number in `_1`, `_2` and so on.
    pub(crate) fn position(&self) -> Option<usize> {
        self.text.strip_prefix('_')?.parse().ok()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Field(Name),
    Index(usize),
    AllFields,
    AllItems,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub(crate) fn holds(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }
    }
}

#[derive(Debug)]
pub(crate) enum Expr {
    Literal(Value<'static>),
    /// From one of [`Query::columns`], or from the whole record.
    Path(Option<usize>, Vec<Step>),
    /// The result of one of [`Query::aggregates`].
    Aggregate(usize),
    Not(Box<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Compare(Comparison, Box<[Expr; 2]>),
    /// The value, and both ends.
    Between(Box<[Expr; 3]>),
    In(Box<Expr>, Vec<Expr>),
    IsNull(Box<Expr>),
    IsMissing(Box<Expr>),
    Arithmetic(Arithmetic, Box<[Expr; 2]>),
    Cast(Type, Box<Expr>),
    /// What is compared with each `WHEN`, these with their results, and the `ELSE`.
    Case(Option<Box<Expr>>, Vec<[Expr; 2]>, Option<Box<Expr>>),
    Coalesce(Vec<Expr>),
    /// With one to three arguments.
    Call(Function, Vec<Expr>),
}
