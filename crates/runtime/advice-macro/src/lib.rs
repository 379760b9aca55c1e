//! The part of `highwater_connector::advice!` that a declarative macro cannot do: it splits a
//! format string at its placeholders, so that each value keeps its type.

mod template;

use proc_macro::{Delimiter, Group, Ident, Literal, Span, TokenStream, TokenTree};

use crate::template::Segment;

/// Expands a string literal and its positional arguments into a chain of `Advice::then` calls.
///
/// Each input is one token tree, as `macro_rules!` passes a `literal` or an `expr`. The caller has
/// `Advice`, `Argument` and `TextArgument` in scope.
#[proc_macro]
pub fn expand_advice(input: TokenStream) -> TokenStream {
    expand(input.into_iter()).unwrap_or_else(|problem| {
        call("compile_error!", TokenTree::from(Literal::string(problem)).into())
    })
}

fn expand(mut input: impl Iterator<Item = TokenTree>) -> Result<TokenStream, &'static str> {
    let literal = input.next().ok_or("advice! needs a string literal")?;
    let (source, span) = source_of(literal);
    let content = source.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let content = content.ok_or("advice! needs a plain string literal")?;

    let mut chain = code("Advice::default()");
    // The chain around the open tag, and the constructor that has the tag's name.
    let mut enclosing = None;
    for segment in template::segments(content)? {
        let part = match segment {
            Segment::Text(text) => code(&format!("\"{text}\"")),
            Segment::Placeholder { name: "", format } => {
                formatted(input.next().ok_or("advice! lacks an argument")?, format)
            }
            // The literal's span lets the name refer to the caller's variable.
            Segment::Placeholder { name, format } => {
                formatted(Ident::new(name, span).into(), format)
            }
            Segment::Open(tag) => {
                let outer = std::mem::replace(&mut chain, code("Advice::default()"));
                if enclosing.replace((outer, tag)).is_some() {
                    return Err("the tags of advice! cannot be nested");
                }
                continue;
            }
            Segment::Close(tag) => {
                let opened = enclosing.take().filter(|(_, open)| *open == tag);
                let (outer, _) = opened.ok_or("advice! closes a tag that is not open")?;
                call(&format!("Advice::{tag}"), std::mem::replace(&mut chain, outer))
            }
        };
        chain.extend(call(".then", part));
    }

    match (enclosing, input.next()) {
        (Some(_), _) => Err("advice! has a tag that is not closed"),
        (_, Some(_)) => Err("advice! has an unused argument"),
        _ => Ok(chain),
    }
}

/// Returns the source text of a literal, which `macro_rules!` wraps in an invisible group.
fn source_of(token: TokenTree) -> (String, Span) {
    match token {
        TokenTree::Group(group) => {
            group.stream().into_iter().next().map_or((String::new(), group.span()), source_of)
        }
        other => (other.to_string(), other.span()),
    }
}

/// Returns the expression that turns a placeholder's value into a part of the advice.
fn formatted(value: TokenTree, format: &str) -> TokenStream {
    if format.is_empty() {
        let mut argument = call("Argument", call("&", value.into()));
        argument.extend(code(".advice()"));
        return argument;
    }

    let mut arguments = code(&format!("\"{{:{format}}}\","));
    arguments.extend([value]);
    call("format!", arguments)
}

fn call(callee: &str, arguments: TokenStream) -> TokenStream {
    let mut tokens = code(callee);
    tokens.extend([TokenTree::from(Group::new(Delimiter::Parenthesis, arguments))]);
    tokens
}

fn code(source: &str) -> TokenStream {
    // Fixed code and the pieces of a valid literal always parse.
    source.parse().unwrap_or_default()
}
