//! Draws the console. It is laid out for 80 columns and 24 lines.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::text::Line;
use ratatui::widgets::{self, Paragraph, Table, TableState};

use super::console::{Console, KEYS, Row};
use crate::plan::action::Disks;

const BAR_CELLS: u64 = 20;
/// The minimum height of the disk table and of the event list, however many faults are displayed.
const TABLE_LINES_MIN: usize = 3;
const EVENT_LINES_MIN: usize = 3;

pub(super) fn draw(frame: &mut Frame<'_>, console: &Console) {
    let width = usize::from(frame.area().width);
    let height = usize::from(frame.area().height);
    let mut head = wrap("bootstrap ", console.bootstrap.split(','), ",", width);
    // Show at most two lines of bootstrap addresses: a client needs only one address.
    head.truncate(2);
    head.push(summary(console));
    let faults = match console.faults.is_empty() {
        true => vec!["faults: none".into()],
        false => wrap("faults: ", console.faults.iter().map(String::as_str), "; ", width),
    };
    let free = height.saturating_sub(head.len() + KEYS.len() + EVENT_LINES_MIN);
    let fault_lines = faults.len().min(free.saturating_sub(TABLE_LINES_MIN));
    let table_lines = (console.rows().count() + 1).min(free - fault_lines);
    let length = |lines: usize| Constraint::Length(u16::try_from(lines).unwrap_or(u16::MAX));
    let [head_area, table_area, fault_area, event_area, key_area] = Layout::vertical([
        length(head.len()),
        length(table_lines),
        length(fault_lines),
        Constraint::Fill(1),
        length(KEYS.len()),
    ])
    .areas(frame.area());

    frame.render_widget(Paragraph::new(head.join("\n")), head_area);
    frame.render_stateful_widget(
        table(console),
        table_area,
        &mut TableState::new().with_selected(console.selected),
    );
    let colour = if console.faults.is_empty() { Color::Green } else { Color::Red };
    frame.render_widget(Paragraph::new(shorten(faults, fault_lines).join("\n")).fg(colour), fault_area);
    frame.render_widget(Paragraph::new(events(console, width, event_area.height.into())), event_area);
    frame.render_widget(Paragraph::new(KEYS.join("\n")).fg(Color::Cyan), key_area);
}

fn summary(console: &Console) -> String {
    let is_running = |id: &i32| console.nodes.iter().any(|node| node.id == *id && node.state == "running");
    let leaderless = console.latest.leaders.iter().filter(|leader| !is_running(leader)).count();
    format!(
        "{} records/s acknowledged, {leaderless} partitions without a leader",
        console.latest.acknowledged_per_second
    )
}

/// Wraps `items` into lines of at most `width` columns. Lines break between items, unless a single item is longer
/// than a line.
fn wrap<'a>(
    prefix: &str,
    items: impl Iterator<Item = &'a str>,
    separator: &str,
    width: usize,
) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = prefix.to_owned();
    for (index, item) in items.enumerate() {
        if index > 0 && line.chars().count() + separator.len() + item.chars().count() > width {
            lines.push(std::mem::take(&mut line));
        } else if index > 0 {
            line += separator;
        }
        line += item;
    }
    lines.push(line);
    lines.iter().flat_map(|line| split(line, width)).collect()
}

fn split(text: &str, width: usize) -> Vec<String> {
    text.chars().collect::<Vec<_>>().chunks(width.max(1)).map(|line| line.iter().collect()).collect()
}

fn shorten(mut lines: Vec<String>, limit: usize) -> Vec<String> {
    if lines.len() > limit {
        lines.truncate(limit.saturating_sub(1));
        lines.push("... enlarge the terminal to see the other faults".into());
    }
    lines
}

/// Renders the most recent events and the running step. An event that does not fit is cut off at the end.
fn events(console: &Console, width: usize, height: usize) -> Vec<Line<'static>> {
    if console.events.is_empty() && console.running.is_none() {
        return split(&console.hint, width).into_iter().map(Line::from).collect();
    }
    let mut lines = Vec::new();
    if let Some((name, since)) = &console.running {
        let queue = match console.queued {
            _ if console.is_queue_full => ", queue full: key ignored".into(),
            0 => String::new(),
            queued => format!(", {queued} queued"),
        };
        lines
            .push(Line::from(format!("… {name} ({} s{queue})", since.elapsed().as_secs())).fg(Color::Yellow));
    }
    for event in console.events.iter().rev().take(height) {
        let colour = if event.is_error { Color::Red } else { Color::Reset };
        let parts = split(&event.to_string(), width).into_iter().take(height.saturating_sub(lines.len()));
        lines.splice(..0, parts.map(|part| Line::from(part).fg(colour)));
    }
    lines
}

fn table(console: &Console) -> Table<'static> {
    let rows = console.rows().enumerate().map(|(index, row)| {
        let is_running = row.node.state == "running";
        let leads =
            console.latest.leaders.iter().filter(|leader| is_running && **leader == row.node.id).count();
        // Show the node's details in its first row, and also in the selected row, because the first row may be
        // scrolled out of view.
        let [id, state, leads] = match row.disk == Disks::Index(0) || index == console.selected {
            true => [row.node.id.to_string(), row.node.state.into(), leads.to_string()],
            false => Default::default(),
        };
        let used = format!("{} of {} MiB", row.used_bytes >> 20, row.size_bytes >> 20);
        let reported = if is_running { row.state } else { "" };
        widgets::Row::new([id, state, leads, row.name.clone(), bar(&row), used, reported.into()])
            .fg(colour(&row))
    });
    Table::new(rows, [4, 10, 5, 8, BAR_CELLS as u16, 16, 9].map(Constraint::Length))
        .header(widgets::Row::new(["node", "process", "leads", "disk", "", "used", "state"]).bold())
        .row_highlight_style(Style::new().reversed())
        .highlight_symbol(">")
}

fn bar(row: &Row<'_>) -> String {
    let full = (row.used_bytes.saturating_mul(BAR_CELLS) / row.size_bytes.max(1)).min(BAR_CELLS);
    (0..BAR_CELLS).map(|cell| if cell < full { '█' } else { '░' }).collect()
}

/// Red for a directory that is not online, and yellow for one that is at least 80% full.
fn colour(row: &Row<'_>) -> Color {
    match row.state {
        _ if row.node.state != "running" => Color::DarkGray,
        "" | "online" if row.used_bytes / 4 >= row.size_bytes / 5 => Color::Yellow,
        "" | "online" => Color::Reset,
        _ => Color::Red,
    }
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;
    use crate::chaos::console::tests::console;

    fn render(console: &Console, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| draw(frame, console)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn a_large_cluster_with_a_fault_on_every_disk_fits_80_by_24() {
        let mut console = console(7);
        console.faults =
            console.rows().map(|row| format!("{}/{} filled, slow", row.node.id, row.name)).collect();
        console.selected = 20;
        let screen = render(&console, 80, 24);
        let expected =
            console.faults.iter().map(String::as_str).chain(KEYS).chain(["127.200.200.1:29092", ">7 "]);
        expected.for_each(|text| assert!(screen.contains(text), "{text} is not in\n{screen}"));
    }

    #[test]
    fn a_small_terminal_says_that_faults_are_hidden() {
        let mut console = console(3);
        console.faults = vec!["1/data-0 hangs".into(); 30];
        assert!(render(&console, 80, 16).contains("enlarge the terminal"));
        assert_eq!(render(&console, 1, 1).lines().count(), 1);
    }
}
