//! Translates the syntax of `java.util.regex.Pattern` into that of `fancy-regex`. Every character and class becomes
//! an explicit set, so the result depends on none of the engine's flags.

use super::PatternError::{self, Expected, Unsupported};
use super::classes::{self, Set};

/// The maximum nesting depth of a pattern, which bounds the parser's recursion.
const NESTING_MAX: usize = 50;
pub(super) const LINE_TERMINATORS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];
const DOT: &str = r"[^\n\r\x85\u2028\u2029]";
const END: &str = "(?:\\z|(?=\r\n\\z)|(?<!\r)(?=\n\\z)|(?=[\r\u{85}\u{2028}\u{2029}]\\z))";
const LINE_START: &str = "(?:(?:\\A|(?<=[\n\u{85}\u{2028}\u{2029}])|(?<=\r)(?!\n))(?!\\z))";
const LINE_END: &str = "(?:\\z|(?<!\r)(?=\n)|(?=[\r\u{85}\u{2028}\u{2029}]))";
const LINE_BREAK: &str = "(?:\r\n|[\n-\r\u{85}\u{2028}\u{2029}])";

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_all: bool,
    has_comments: bool,
    has_unicode_case: bool,
    has_unicode_classes: bool,
}

/// A parsed escape sequence or character class member: either one character or a set of characters.
enum Member {
    Letter(char),
    Set(Set),
}

struct Translator<'a> {
    rest: &'a str,
    flags: Flags,
    /// The names of the capturing groups opened so far, with `None` for an unnamed group.
    groups: Vec<Option<&'a str>>,
    needs_ascii: bool,
}

pub(super) struct Translated {
    pub(super) text: String,
    /// Whether the translation is valid only for ASCII input. That is the case if the pattern has a case-insensitive
    /// back-reference, because the Rust engine and Java fold the case of other characters differently.
    pub(super) needs_ascii: bool,
}

impl Translated {
    /// A simpler regex that is equivalent on input without [`LINE_TERMINATORS`].
    pub(super) fn for_one_line(&self) -> String {
        self.text.replace(END, r"\z").replace(LINE_END, r"\z")
    }
}

pub(super) fn translate(java: &str) -> Result<Translated, PatternError> {
    let unquoted = remove_quoting(java);
    let mut translator =
        Translator { rest: &unquoted, flags: Flags::default(), groups: Vec::new(), needs_ascii: false };
    let text = translator.alternatives(0)?;
    if !translator.rest.is_empty() {
        return Err(Expected("`(` before `)`"));
    }
    Ok(Translated { text, needs_ascii: translator.needs_ascii })
}

/// Replaces the text between `\Q` and `\E` with escapes. Java does this before it parses, too.
fn remove_quoting(java: &str) -> String {
    let mut result = String::new();
    let mut rest = java;
    while let Some((before, after)) = rest.split_once('\\') {
        result.push_str(before);
        if let Some(after) = after.strip_prefix('Q') {
            let (quoted, after) = after.split_once(r"\E").unwrap_or((after, ""));
            result.extend(quoted.chars().map(|letter| format!(r"\x{{{:x}}}", u32::from(letter))));
            rest = after;
        } else {
            let mut letters = after.chars();
            result.push('\\');
            result.extend(letters.next());
            rest = letters.as_str();
        }
    }
    result + rest
}

impl<'a> Translator<'a> {
    /// Translates up to a closing parenthesis or the end.
    fn alternatives(&mut self, depth: usize) -> Result<String, PatternError> {
        let mut result = String::new();
        loop {
            self.skip_comments();
            if self.rest.is_empty() || self.rest.starts_with(')') {
                return Ok(result);
            }
            if self.take("|") {
                result.push('|');
            } else if let Some(atom) = self.atom(depth)? {
                let quantifier = self.quantifier()?;
                check_repetition(&atom, &quantifier)?;
                result.push_str(&atom);
                result.push_str(&quantifier);
            }
        }
    }

    /// Translates one atom. Returns `None` for a group that only sets flags, such as `(?i)`.
    fn atom(&mut self, depth: usize) -> Result<Option<String>, PatternError> {
        Ok(Some(match self.next()? {
            '(' => return self.group(depth + 1),
            '[' => classes::text(&self.class(depth + 1)?),
            '\\' => self.escape()?,
            '.' if self.flags.dot_matches_all => "(?s:.)".to_owned(),
            '.' => classes::text(&classes::parse(DOT)?),
            '^' => if self.flags.is_multiline { LINE_START } else { r"\A" }.to_owned(),
            '$' => if self.flags.is_multiline { LINE_END } else { END }.to_owned(),
            '*' | '+' | '?' | '{' => return Err(Expected("something to repeat before a quantifier")),
            letter => classes::text(&self.set(Member::Letter(letter))),
        }))
    }

    fn quantifier(&mut self) -> Result<String, PatternError> {
        self.skip_comments();
        let mut quantifier = if let Some(symbol) = self.take_any(&["*", "+", "?"]) {
            symbol.to_owned()
        } else if self.take("{") {
            let counts = self.until('}', "`}` after a count")?;
            let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
            if least.is_empty() || !least.chars().chain(most.chars()).all(|digit| digit.is_ascii_digit()) {
                return Err(Expected("a count after `{`"));
            }
            format!("{{{counts}}}")
        } else {
            return Ok(String::new());
        };
        self.skip_comments();
        quantifier.extend(self.take_any(&["?", "+"]));
        Ok(quantifier)
    }

    fn group(&mut self, depth: usize) -> Result<Option<String>, PatternError> {
        check_depth(depth)?;
        let outer = self.flags;
        let kind = if let Some(kind) = self.take_any(&["?=", "?!", "?<=", "?<!", "?>"]) {
            kind.to_owned()
        } else if self.take_any(&["?<", "?P<"]).is_some() {
            let name = self.until('>', "`>` after a group's name")?;
            if self.groups.contains(&Some(name)) {
                return Err(Expected("a different name for each group"));
            }
            self.groups.push(Some(name));
            format!("?<{name}>")
        } else if self.take("?") {
            self.read_flags()?;
            // A group that only sets flags, such as `(?i)`, produces no output. Its flags stay in effect for the rest
            // of the enclosing group.
            if self.take(")") {
                return Ok(None);
            }
            self.take_any(&[":"]).ok_or(Expected("`:` or `)` after flags"))?;
            "?:".to_owned()
        } else {
            self.groups.push(None);
            String::new()
        };

        let inner = self.alternatives(depth)?;
        self.take_any(&[")"]).ok_or(Expected("`)`"))?;
        self.flags = outer;
        Ok(Some(format!("({kind}{inner})")))
    }

    fn read_flags(&mut self) -> Result<(), PatternError> {
        let mut is_on = true;
        while !self.rest.starts_with([':', ')']) {
            match self.next()? {
                '-' => is_on = false,
                'i' => self.flags.ignores_case = is_on,
                'm' => self.flags.is_multiline = is_on,
                's' => self.flags.dot_matches_all = is_on,
                'x' => self.flags.has_comments = is_on,
                'u' => self.flags.has_unicode_case = is_on,
                'U' => {
                    self.flags.has_unicode_case = is_on;
                    self.flags.has_unicode_classes = is_on;
                }
                flag => return Err(Unsupported(format!("the flag `{flag}`"))),
            }
        }
        Ok(())
    }

    /// Translates what follows a backslash outside a class.
    fn escape(&mut self) -> Result<String, PatternError> {
        for (java, translated) in
            [("A", r"\A"), ("z", r"\z"), ("Z", END), ("b", r"\b"), ("B", r"\B"), ("R", LINE_BREAK)]
        {
            if self.take(java) {
                return Ok(translated.to_owned());
            }
        }

        let group = if self.take("k<") {
            let name = self.until('>', "`>` after a group's name")?;
            1 + self
                .groups
                .iter()
                .position(|known| *known == Some(name))
                .ok_or(Expected("a known group's name"))?
        } else if self.rest.starts_with(|digit| matches!(digit, '1'..='9')) {
            self.group_number()
        } else {
            let member = self.escaped_member()?;
            return Ok(classes::text(&self.set(member)));
        };
        self.needs_ascii |= self.flags.ignores_case;
        Ok(format!(r"(?{}:\{group})", if self.flags.ignores_case { "i" } else { "" }))
    }

    /// Parses a back-reference's group number. Another digit is consumed only if a group with the resulting number
    /// has been opened.
    fn group_number(&mut self) -> usize {
        let mut number = 0;
        while let Some(digit) = self.rest.chars().next().and_then(|digit| digit.to_digit(10)) {
            let longer = number * 10 + digit as usize;
            if number > 0 && longer > self.groups.len() {
                break;
            }
            number = longer;
            self.rest = self.rest.get(1..).unwrap_or_default();
        }
        number
    }

    fn escaped_member(&mut self) -> Result<Member, PatternError> {
        Ok(Member::Letter(match self.next()? {
            letter @ ('d' | 'D' | 'h' | 'H' | 's' | 'S' | 'v' | 'V' | 'w' | 'W') => {
                return classes::predefined(letter, self.flags.has_unicode_classes).map(Member::Set);
            }
            letter @ ('p' | 'P') => return self.property(letter == 'P').map(Member::Set),
            'a' => '\x07',
            'e' => '\x1b',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'c' => char::from_u32(u32::from(self.next()?) ^ 0x40).ok_or(Expected("a control character"))?,
            '0' => self.code(8, 1, if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 })?,
            'u' => self.code(16, 4, 4)?,
            'x' if self.take("{") => {
                let letter = self.code(16, 1, 8)?;
                self.take_any(&["}"]).ok_or(Expected("`}` after a character's code"))?;
                letter
            }
            'x' => self.code(16, 2, 2)?,
            letter if letter.is_ascii_alphanumeric() => return Err(Unsupported(format!("`\\{letter}`"))),
            letter => letter,
        }))
    }

    fn property(&mut self, is_negated: bool) -> Result<Set, PatternError> {
        let name = if self.take("{") {
            self.until('}', "`}` after a property")?.to_owned()
        } else {
            self.next()?.into()
        };
        let mut set = classes::property(&name, self.flags.has_unicode_classes)?;
        // In Java, case-insensitive matching affects only the properties that name a letter case, such as `Lower`.
        if self.flags.ignores_case
            && ["Lower", "Upper", "Ll", "Lu", "Lt"].iter().any(|cased| name.contains(cased))
        {
            let is_unicode = !set.is_ascii();
            classes::add_cases(&mut set, is_unicode);
        }
        if is_negated {
            set.negate();
        }
        Ok(set)
    }

    /// Parses a character code of `least` to `most` digits.
    fn code(&mut self, radix: u32, least: usize, most: usize) -> Result<char, PatternError> {
        let length = self.rest.chars().take(most).take_while(|digit| digit.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        let code = u32::from_str_radix(digits, radix).ok().filter(|_| length >= least);
        code.and_then(char::from_u32).ok_or(Expected("the code of a character"))
    }

    /// Reads a class after its `[`.
    fn class(&mut self, depth: usize) -> Result<Set, PatternError> {
        check_depth(depth)?;
        let is_negated = self.take("^");
        // Collect the operands of the class intersection operator `&&`. A `]` at the start of the class is a
        // literal.
        let mut operands: Vec<Set> = Vec::new();
        let mut union: Option<Set> = None;
        loop {
            self.skip_comments();
            if (union.is_some() || !operands.is_empty()) && self.take("]") {
                break;
            }
            if self.take("&&") {
                operands.extend(union.take());
                continue;
            }
            let item = if self.take("[") { self.class(depth + 1)? } else { self.class_item()? };
            union.get_or_insert_with(Set::empty).union(&item);
        }

        let mut set = classes::range('\0', char::MAX);
        operands.iter().chain(&union).for_each(|operand| set.intersect(operand));
        if is_negated {
            set.negate();
        }
        Ok(set)
    }

    /// Parses one item of a character class: a character, a range or a predefined class. A hyphen forms a range
    /// only between two characters.
    fn class_item(&mut self) -> Result<Set, PatternError> {
        let member = self.class_member()?;
        let is_range = self.rest.strip_prefix('-').is_some_and(|after| !after.starts_with(['[', ']']));
        let (Member::Letter(first), true) = (&member, is_range) else { return Ok(self.set(member)) };

        self.take("-");
        match self.class_member()? {
            Member::Letter(last) if *first <= last => Ok(self.with_cases(classes::range(*first, last))),
            _ => Err(Expected("a range in ascending order")),
        }
    }

    fn class_member(&mut self) -> Result<Member, PatternError> {
        match self.next()? {
            '\\' => self.escaped_member(),
            letter => Ok(Member::Letter(letter)),
        }
    }

    fn set(&self, member: Member) -> Set {
        match member {
            Member::Letter(letter) => self.with_cases(classes::range(letter, letter)),
            Member::Set(set) => set,
        }
    }

    fn with_cases(&self, mut set: Set) -> Set {
        if self.flags.ignores_case {
            classes::add_cases(&mut set, self.flags.has_unicode_case);
        }
        set
    }

    fn skip_comments(&mut self) {
        while self.flags.has_comments {
            self.rest = self.rest.trim_ascii_start();
            let Some(comment) = self.rest.strip_prefix('#') else { return };
            self.rest = comment.split_once(['\n', '\r']).map_or("", |(_, rest)| rest);
        }
    }

    fn next(&mut self) -> Result<char, PatternError> {
        let mut letters = self.rest.chars();
        let letter = letters.next().ok_or(Expected("the rest of the pattern"))?;
        self.rest = letters.as_str();
        Ok(letter)
    }

    fn take(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    fn take_any(&mut self, texts: &[&'static str]) -> Option<&'static str> {
        texts.iter().copied().find(|text| self.take(text))
    }

    fn until(&mut self, end: char, expected: &'static str) -> Result<&'a str, PatternError> {
        let (text, rest) = self.rest.split_once(end).ok_or(Expected(expected))?;
        self.rest = rest;
        Ok(text)
    }
}

/// Rejects a repeated capturing group that can be empty, such as `(.*)*`. Java runs a final empty iteration and
/// the Rust engine does not, so they would capture different text.
fn check_repetition(atom: &str, quantifier: &str) -> Result<(), PatternError> {
    let may_capture_nothing = || {
        regex_syntax::parse(atom).is_ok_and(|parsed| {
            parsed.properties().explicit_captures_len() > 0 && parsed.properties().minimum_len() == Some(0)
        })
    };
    if quantifier.starts_with(['*', '+', '{']) && may_capture_nothing() {
        return Err(Unsupported("a repeated capturing group that can be empty".to_owned()));
    }
    Ok(())
}

fn check_depth(depth: usize) -> Result<(), PatternError> {
    if depth > NESTING_MAX { Err(Unsupported(format!("nesting deeper than {NESTING_MAX}"))) } else { Ok(()) }
}
