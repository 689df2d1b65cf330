//! The tokens of the SQL. Those that could lead the parser into statements and subqueries, whose depth and time nothing bounds, never reach it.

use super::dialect::{AwsDialect, LIST};
use crate::error::{Code, Result};
use crate::limits::{OPERATORS_MAX, TOKENS_MAX};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

const UNSUPPORTED: [Keyword; 9] = [
    Keyword::SELECT,
    Keyword::WITH,
    Keyword::DISTINCT,
    Keyword::JOIN,
    Keyword::GROUP,
    Keyword::HAVING,
    Keyword::ORDER,
    Keyword::UNION,
    Keyword::OFFSET,
];

/// `x IN (...)` becomes `x = LIST(...)`, and `IS MISSING` becomes `IS UNKNOWN`.
pub(super) fn of(sql: &str) -> Result<Vec<TokenWithSpan>> {
    let all = Tokenizer::new(&AwsDialect, sql.trim_start_matches('\u{feff}')).tokenize_with_location();
    let all = all.map_err(|error| Code::LexerInvalidChar.because(error.to_string()))?;
    let (mut tokens, mut operators) = (Vec::<TokenWithSpan>::new(), 0);
    let keyword = |token: Option<&TokenWithSpan>| match token.map(|token| &token.token) {
        Some(Token::Word(word)) => word.keyword,
        _ => Keyword::NoKeyword,
    };
    for mut token in all.into_iter().filter(|token| !matches!(token.token, Token::Whitespace(_))) {
        let (before, span) = (keyword(tokens.last()), token.span);
        let follows_is = before == Keyword::IS
            || before == Keyword::NOT && keyword(tokens.iter().nth_back(1)) == Keyword::IS;
        match &mut token.token {
            // The name of a field, whatever it is.
            Token::Word(word) if tokens.last().is_some_and(|last| last.token == Token::Period) => {
                word.keyword = Keyword::NoKeyword
            }
            Token::Word(word) if UNSUPPORTED.contains(&word.keyword) && !tokens.is_empty() => {
                let why =
                    format!("A query cannot have {word} here. A field with this name needs double quotes.");
                return Err(Code::UnsupportedSqlStructure.because(why));
            }
            Token::Word(word)
                if follows_is && word.quote_style.is_none() && word.value.eq_ignore_ascii_case("MISSING") =>
            {
                word.keyword = Keyword::UNKNOWN;
            }
            Token::Word(word) if word.keyword == Keyword::IN => {
                tokens.truncate(tokens.len() - usize::from(before == Keyword::NOT));
                tokens.push(TokenWithSpan::new(
                    if before == Keyword::NOT { Token::Neq } else { Token::Eq },
                    span,
                ));
                (token.token, operators) = (Token::make_word(LIST, None), operators + 1);
            }
            Token::Word(word) => {
                operators += usize::from(
                    [Keyword::AND, Keyword::OR, Keyword::IS, Keyword::LIKE].contains(&word.keyword),
                )
            }
            Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::Comma
            | Token::Period
            | Token::LParen
            | Token::RParen => {}
            _ => operators += 1,
        }
        tokens.push(token);
    }
    match tokens.len() > TOKENS_MAX || operators > OPERATORS_MAX {
        true => Err(Code::ExpressionTooLong.because(format!(
            "The SQL has more than {TOKENS_MAX} words and signs, or {OPERATORS_MAX} operators."
        ))),
        false => Ok(tokens),
    }
}
