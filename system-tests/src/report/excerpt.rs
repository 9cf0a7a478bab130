//! Shortens a failure message to a few lines for display. The report keeps the full text.

const TERMINAL_COLUMNS: usize = 100;
const ROWS_MAX: usize = 8;
const FIRST_LINE_ROWS: usize = 3;
const OTHER_LINE_ROWS: usize = 2;
/// The extra indentation of a wrapped line's continuation rows.
const CONTINUATION: &str = "  ";

/// Formats a failure message for the terminal: at most 8 indented rows of 100 columns, without a final newline.
pub(crate) fn terminal_text(reason: &str, indent: usize) -> String {
    let width = TERMINAL_COLUMNS.saturating_sub(indent + CONTINUATION.len());
    let mut rows = Vec::new();
    for line in shorten(reason, width) {
        for (index, row) in line.iter().enumerate() {
            let continuation = if index == 0 { "" } else { CONTINUATION };
            rows.push(format!("{:indent$}{continuation}{}", "", row.trim_end()));
        }
    }
    rows.join("\n")
}

/// Selects the lines of a failure message to show, and wraps each into rows of at most `width` characters.
///
/// Lines are dropped from the middle. The first lines are kept because they name the failed step and the first
/// problems. The last line is kept because a quoted broker log ends with the reason why the broker exited.
pub(super) fn shorten(text: &str, width: usize) -> Vec<Vec<String>> {
    let lines = text.lines().map(printable).filter(|line| !line.is_empty());
    let mut lines: Vec<_> = lines
        .enumerate()
        .map(|(index, line)| wrap(&line, width, if index == 0 { FIRST_LINE_ROWS } else { OTHER_LINE_ROWS }))
        .collect();
    if lines.iter().map(Vec::len).sum::<usize>() <= ROWS_MAX {
        return lines;
    }

    let last = lines.pop().unwrap_or_default();
    let count = lines.len();
    let mut rows = last.len() + 1;
    lines.retain(|line| {
        rows += line.len();
        rows <= ROWS_MAX
    });
    let omitted = count - lines.len();
    lines.push(vec![format!("… {omitted} more {}", if omitted == 1 { "line" } else { "lines" })]);
    lines.push(last);
    lines
}

/// Removes colour sequences and other control characters, which logs and applications' output can contain.
fn printable(line: &str) -> String {
    let plain = anstream::adapter::strip_str(line).to_string();
    plain.replace(char::is_control, " ").trim().to_owned()
}

/// Wraps a line into at most `rows_max` rows, breaking after spaces where possible. If the line does not fit, the
/// last row ends with an ellipsis.
fn wrap(mut rest: &str, width: usize, rows_max: usize) -> Vec<String> {
    let mut rows = Vec::new();
    while let Some((end, _)) = rest.char_indices().nth(width.max(1)) {
        let fitting = rest.get(..end).unwrap_or_default();
        if rows.len() + 1 == rows_max {
            let mut row = fitting.to_owned();
            row.pop();
            rows.push(row + "…");
            return rows;
        }
        let (row, next) = rest.split_at(fitting.rfind(' ').map_or(end, |space| space + 1));
        rows.push(row.to_owned());
        rest = next;
    }
    rows.push(rest.to_owned());
    rows
}

/// The last lines of a log.
#[must_use]
pub fn tail(log: &str, lines: usize) -> String {
    let all: Vec<_> = log.lines().collect();
    all.get(all.len().saturating_sub(lines)..).unwrap_or_default().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_failure_is_only_indented() {
        assert_eq!(terminal_text("2 anomalies:\nfirst\nsecond\n", 2), "  2 anomalies:\n  first\n  second");
        assert_eq!(terminal_text("", 2), "");
    }

    #[test]
    fn a_long_line_is_wrapped_between_words_and_cut() {
        let text = terminal_text(&format!("in sync: timed out: {}", "PartitionView ".repeat(300)), 4);

        let rows: Vec<_> = text.lines().collect();
        assert_eq!(rows.len(), FIRST_LINE_ROWS);
        assert!(rows[0].starts_with("    in sync: timed out: ") && rows[0].ends_with(" PartitionView"));
        assert!(rows[1].starts_with("      PartitionView") && rows[2].ends_with('…'));
    }

    #[test]
    fn a_log_keeps_its_first_and_last_lines() {
        let log: String = (1..=12).map(|number| format!("\nline {number}")).collect();

        let text = terminal_text(&format!("node 1 exited:{log}"), 0);

        assert_eq!(text, "node 1 exited:\nline 1\nline 2\nline 3\nline 4\nline 5\n… 6 more lines\nline 12");
    }

    #[test]
    fn any_text_fits_the_limits() {
        for word in ["é", "ab ", "x\n", "\t", "  y"] {
            for length in [1, 95, 96, 97, 192, 193, 4000] {
                let text = terminal_text(&format!("{}\n", word.repeat(length)).repeat(5), 2);

                assert!(text.lines().count() <= ROWS_MAX, "{text}");
                assert!(text.lines().all(|row| row.chars().count() <= TERMINAL_COLUMNS), "{text}");
            }
        }
    }

    #[test]
    fn control_sequences_do_not_reach_the_terminal() {
        assert_eq!(terminal_text("\x1b[31mERROR\x1b[0m\tdisk\rfull", 0), "ERROR disk full");
    }
}
