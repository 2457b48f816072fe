//! Finds directives in CoreDNS's configuration.

/// One occurrence of a directive.
pub(super) struct Directive<'a> {
    pub(in crate::compile) arguments: Vec<&'a str>,
    /// The words between its braces, if it has any.
    pub(in crate::compile) block: Option<Vec<&'a str>>,
    /// The offset after its opening brace, or else after its last argument.
    pub(in crate::compile) end: usize,
}

struct Word<'a> {
    text: &'a str,
    line: usize,
    /// The offset after it.
    end: usize,
}

fn words(corefile: &str) -> Vec<Word<'_>> {
    let mut words = Vec::new();
    let mut start_of_line = 0;
    for (line, text) in corefile.split_inclusive('\n').enumerate() {
        let mut start = start_of_line;
        for piece in text.split('#').next().unwrap_or_default().split_inclusive(char::is_whitespace) {
            let text = piece.trim_end();
            words.extend((!text.is_empty()).then_some(Word { text, line, end: start + text.len() }));
            start += piece.len();
        }
        start_of_line += text.len();
    }
    words
}

/// All occurrences of a directive, in order.
pub(super) fn directives<'a>(corefile: &'a str, name: &str) -> Vec<Directive<'a>> {
    let words = words(corefile);
    let mut found = Vec::new();
    for (index, word) in words.iter().enumerate().filter(|(_, word)| word.text == name) {
        let is_argument = words[..index].last().is_some_and(|it| it.line == word.line && it.text != "{");
        if is_argument {
            continue;
        }

        let rest = &words[index + 1..];
        let count =
            rest.iter().take_while(|it| it.line == word.line && !["{", "}"].contains(&it.text)).count();
        let (arguments, rest) = rest.split_at(count);
        let brace = rest.first().filter(|it| it.text == "{");
        found.push(Directive {
            arguments: arguments.iter().map(|it| it.text).collect(),
            block: brace
                .map(|_| rest[1..].iter().map(|it| it.text).take_while(|text| *text != "}").collect()),
            end: brace.or(arguments.last()).unwrap_or(word).end,
        });
    }
    found
}
