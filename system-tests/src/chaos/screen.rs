//! Draws the console.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Line;
use ratatui::widgets::{Block, Paragraph, Row, Table};

use super::console::{Console, DirectoryView, KEYS, NodeView};

const BAR_CELLS: usize = 30;

pub(super) fn draw(frame: &mut Frame<'_>, console: &Console) {
    let rows = rows(console);
    let height = u16::try_from(rows.len()).unwrap_or(u16::MAX).saturating_add(3);
    let [head, nodes, events, keys] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(height),
        Constraint::Min(3),
        Constraint::Length(3),
    ])
    .areas(frame.area());
    let state = format!(
        "{} records/s acknowledged, {} partitions without a leader",
        console.acknowledged_per_second, console.leaderless
    );
    frame.render_widget(Line::from(state), head);
    let widths = [Constraint::Length(8), Constraint::Length(9), Constraint::Length(8), Constraint::Min(50)];
    let table = Table::new(rows, widths)
        .header(Row::new(["node", "state", "leads", "directories"]))
        .block(Block::bordered());
    frame.render_widget(table, nodes);
    let shown = usize::from(events.height.saturating_sub(2));
    let newest = console.events.iter().rev().take(shown).rev().map(|event| Line::from(event.as_str()));
    frame.render_widget(
        Paragraph::new(newest.collect::<Vec<_>>()).block(Block::bordered().title("done")),
        events,
    );
    frame.render_widget(Paragraph::new(KEYS).wrap(ratatui::widgets::Wrap { trim: true }), keys);
}

fn rows(console: &Console) -> Vec<Row<'static>> {
    let all = console
        .nodes
        .iter()
        .flat_map(|node| node.directories.iter().enumerate().map(move |(index, view)| (node, index, view)));
    let rows = all.enumerate().map(|(row, (node, index, view))| {
        let [id, state, leads] = if index == 0 { node_cells(node) } else { Default::default() };
        let style = if row == console.selected {
            Style::new().add_modifier(Modifier::REVERSED)
        } else {
            Style::new()
        };
        Row::new([id, state, leads, bar(index, view)]).style(style.fg(colour(node, view)))
    });
    rows.collect()
}

fn node_cells(node: &NodeView) -> [String; 3] {
    [node.id.to_string(), if node.running { "runs" } else { "down" }.into(), node.leads.to_string()]
}

fn bar(index: usize, view: &DirectoryView) -> String {
    let cells = usize::try_from(view.used_bytes * BAR_CELLS as u64 / view.size_bytes.max(1))
        .unwrap_or(0)
        .min(BAR_CELLS);
    let (used, size) = (view.used_bytes >> 20, view.size_bytes >> 20);
    let (full, free) = ("█".repeat(cells), "░".repeat(BAR_CELLS - cells));
    format!("data-{index} {full}{free} {used} of {size} MiB  {}", view.state)
}

/// Red where the broker does without the directory, yellow when that is near.
fn colour(node: &NodeView, view: &DirectoryView) -> Color {
    let used = view.used_bytes * 100 / view.size_bytes.max(1);
    match view.state.as_str() {
        _ if !node.running => Color::DarkGray,
        "saturated" | "offline" => Color::Red,
        _ if used >= 80 => Color::Yellow,
        _ => Color::Reset,
    }
}
