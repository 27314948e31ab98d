//! Splits `Debug` output, one level at a time. It is the only view of a core's fields that works for
//! every design. A core in Python prints its objects as `Name(field=value)`.

/// A struct, a tuple or a collection.
#[derive(Debug)]
pub struct Composite<'a> {
    /// The name before the bracket, or an empty string.
    pub name: &'a str,
    /// The opening bracket.
    pub open: char,
    /// The text of each element, field or entry.
    pub items: Vec<&'a str>,
}

/// A field of a struct or an entry of a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    /// The field's name, or the key.
    pub name: &'a str,
    /// The text between the name and the value.
    pub separator: &'static str,
    /// The value.
    pub value: &'a str,
}

/// Splits a value into its items. Returns `None` for a number, a string or a plain name.
pub fn parse(text: &str) -> Option<Composite<'_>> {
    let (name, rest) = text.split_at(text.find(['{', '[', '(', '"'])?);
    let open = rest.chars().next().filter(|open| *open != '"')?;
    let content = rest[1..].strip_suffix(['}', ']', ')'])?;

    let mut items = Vec::new();
    let mut start = 0;
    for comma in top_level_offsets(content, ',') {
        items.push(content[start..comma].trim());
        start = comma + 1;
    }
    let last_item = content[start..].trim();
    if !last_item.is_empty() {
        items.push(last_item);
    }
    Some(Composite { name: name.trim(), open, items })
}

/// Splits an item into its name and its value. Returns `None` for an element of a list or tuple.
pub fn split_field(item: &str) -> Option<Field<'_>> {
    if let Some((name, value)) = item.split_once('=')
        && name.chars().all(|character| character.is_alphanumeric() || character == '_')
    {
        return Some(Field { name, separator: "=", value });
    }
    let separator = ": ";
    let mut colons = top_level_offsets(item, ':').into_iter();
    let colon = colons.find(|colon| item[*colon..].starts_with(separator))?;
    Some(Field { name: &item[..colon], separator, value: &item[colon + separator.len()..] })
}

/// Returns where a character occurs outside of strings and brackets.
fn top_level_offsets(text: &str, wanted: char) -> Vec<usize> {
    let mut offsets = Vec::new();
    let mut depth = 0;
    let mut is_quoted = false;
    let mut characters = text.char_indices();
    while let Some((offset, character)) = characters.next() {
        match character {
            '\\' => _ = characters.next(),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '{' | '[' | '(' => depth += 1,
            '}' | ']' | ')' => depth -= 1,
            _ if character == wanted && depth == 0 => offsets.push(offset),
            _ => {}
        }
    }
    offsets
}
