//! Keeps text from clients inside its field of a log line, and passwords in URLs out of the log.

use std::fmt::{self, Write as _};
use std::io;

use admin::terminal::printable;
use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::Writer;
use wire::address::without_credentials;

/// Formats the fields of events and spans as text.
pub(super) struct TextFields;

impl<'writer> FormatFields<'writer> for TextFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut line = Line(String::new());
        fields.record(&mut line);
        writer.write_str(&printable(&without_credentials(&line.0)))
    }
}

struct Line(String);

impl Line {
    fn push(&mut self, field: &Field, value: &str, is_quoted: bool) {
        if !self.0.is_empty() {
            self.0.push(' ');
        }
        // Writing to a `String` cannot fail.
        let _ = match field.name() {
            "message" => write!(self.0, "{value}"),
            name if is_quoted => write!(self.0, "{name}={value:?}"),
            name => write!(self.0, "{name}={value}"),
        };
    }
}

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.push(field, value, true);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let value = format!("{value:?}");
        let could_pass_for_fields =
            value.split_once(char::is_whitespace).is_some_and(|(_, rest)| rest.contains('='));
        self.push(field, &value, could_pass_for_fields);
    }
}

/// Writes JSON lines, one for each call of `write`. JSON escapes only some of the characters that a terminal acts on.
pub(super) struct JsonLines<W>(pub(super) W);

impl<W: io::Write> io::Write for JsonLines<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        self.0.write_all(printable_json(&without_json_credentials(&text)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Hides credentials in each string on its own, so that a URL does not reach into the next one.
fn without_json_credentials(json: &str) -> String {
    Vec::from_iter(json.split('"').map(without_credentials)).join("\"")
}

/// The same JSON, with the characters escaped that a terminal acts on.
pub(crate) fn printable_json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        let mut buffer = [0; 4];
        let text = letter.encode_utf8(&mut buffer);
        if letter <= '~' || printable(text) == *text {
            escaped.push(letter);
        } else {
            // Writing to a `String` cannot fail.
            let _ = write!(escaped, "\\u{:04x}", u32::from(letter));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;

    const HOSTILE: &str = "g\x1b[2J\u{9b}\u{202e}\n principal=\"User:alice\"";

    #[derive(Clone, Default)]
    struct Output(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Output {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn log(subscriber: impl tracing::Subscriber + Send + Sync, output: &Output) -> String {
        tracing::subscriber::with_default(subscriber, || {
            let _span = tracing::info_span!("request", client = %"a\nb").entered();
            tracing::info!(url = %"http://me:secret@host", group = %HOSTILE, count = 1, "joined {}", "x\ry");
        });
        String::from_utf8(output.0.lock().clone()).unwrap()
    }

    #[test]
    fn a_client_starts_no_line_and_no_field() {
        let (output, builder) =
            (Output::default(), tracing_subscriber::fmt().without_time().with_target(false));
        let writer = output.clone();
        let builder = builder.with_ansi(false).fmt_fields(TextFields).with_writer(move || writer.clone());
        let expected = r#" INFO request{client=a\nb}: joined x\ry url=http://[hidden]@host group="g\u{1b}[2J\u{9b}\u{202e}\n principal=\"User:alice\"" count=1"#;
        assert_eq!(log(builder.finish(), &output), format!("{expected}\n"));
    }

    #[test]
    fn json_keeps_its_values_without_raw_escapes() {
        let output = Output::default();
        let writer = output.clone();
        let builder = tracing_subscriber::fmt().json().with_writer(move || JsonLines(writer.clone()));
        let line = log(builder.finish(), &output);
        assert!(line.is_ascii() && !line.contains("secret"), "{line}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap()["fields"]["group"], HOSTILE);
    }
}
