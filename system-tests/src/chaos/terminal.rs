//! The thread that draws the console and reads keys.

use std::sync::mpsc::SyncSender;
use std::time::Duration;

use parking_lot::Mutex;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyEventKind};

use super::console::{Command, Console};
use super::screen;
use crate::plan::action::Action;
use crate::report::Recorder;
use crate::wait;

const FRAME: Duration = Duration::from_millis(200);

/// Draws the console and sends the action for each key press to `steps`, until the user quits.
pub(super) fn serve(
    console: &Mutex<Console>,
    recorder: &Recorder,
    steps: SyncSender<Action>,
) -> anyhow::Result<()> {
    let result = ratatui::try_init()
        .map_err(Into::into)
        .and_then(|mut terminal| interact(&mut terminal, console, recorder, &steps));
    ratatui::restore();
    let running = console.lock().running.clone();
    if let Some((name, _)) = running {
        recorder.say(&format!("waiting for `{name}`"));
    }
    result
}

fn interact(
    terminal: &mut DefaultTerminal,
    console: &Mutex<Console>,
    recorder: &Recorder,
    steps: &SyncSender<Action>,
) -> anyhow::Result<()> {
    while !wait::is_interrupted() && !console.lock().is_closed {
        let latest = recorder.latest();
        terminal.draw(|frame| {
            let mut console = console.lock();
            console.latest = latest;
            screen::draw(frame, &console);
        })?;
        if !event::poll(FRAME)? {
            continue;
        }
        let Event::Key(key) = event::read()? else { continue };
        let mut console = console.lock();
        match (key.kind == KeyEventKind::Press).then(|| console.press(key)).flatten() {
            None => {}
            Some(Command::Quit) => break,
            Some(Command::Do(action)) => {
                console.is_queue_full = steps.try_send(action).is_err();
                console.queued += usize::from(!console.is_queue_full);
            }
        }
    }
    Ok(())
}
