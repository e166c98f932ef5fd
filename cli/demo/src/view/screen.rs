//! Owns the terminal while the view is open (raw mode, alternate screen) and always restores it.
//!
//! A panic on any thread ends the process. The panic hook that ratatui adds restores the terminal first.

use super::{Scene, draw};
use ratatui::{
    DefaultTerminal,
    crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers},
};
use std::{
    io,
    mem::ManuallyDrop,
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
    time::Duration,
};

/// What the view should do after waiting for the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// Draw the next frame.
    Redraw,
    /// End the demo.
    Quit,
}

/// The terminal.
pub(crate) struct Screen {
    /// Its destructor is skipped, because it panics if the terminal has been closed.
    terminal: ManuallyDrop<DefaultTerminal>,
    inputs: Receiver<Input>,
}

impl Screen {
    /// Takes the terminal.
    pub(crate) fn open() -> io::Result<Screen> {
        let terminal = ManuallyDrop::new(ratatui::try_init()?);
        Ok(Screen { terminal, inputs: read_keys() })
    }

    /// Draws a picture, as large as the terminal is now.
    pub(crate) fn draw(&mut self, scene: &Scene<'_>) -> io::Result<()> {
        self.terminal.draw(|frame| draw(frame, scene)).map(|_| ())
    }

    /// Waits until it is time for the next picture, or for one at once because the terminal has another size, or until
    /// somebody wants to end.
    pub(crate) fn wait(&mut self, limit: Duration) -> Input {
        match self.inputs.recv_timeout(limit) {
            Ok(input) => input,
            Err(RecvTimeoutError::Timeout) => Input::Redraw,
            Err(RecvTimeoutError::Disconnected) => Input::Quit,
        }
    }
}

/// Reads the keyboard on a thread of its own: where the terminal is gone, reading it never returns.
fn read_keys() -> Receiver<Input> {
    let (sender, inputs) = mpsc::channel();
    thread::spawn(move || {
        while let Ok(event) = event::read() {
            // Nobody listens any more when the view is closed.
            if let Some(input) = input(&event)
                && sender.send(input).is_err()
            {
                return;
            }
        }
    });
    inputs
}

fn input(event: &Event) -> Option<Input> {
    match event {
        Event::Resize(..) => Some(Input::Redraw),
        Event::Key(key) if key.kind == KeyEventKind::Press => match key.code {
            KeyCode::Char('q' | 'Q') | KeyCode::Esc => Some(Input::Quit),
            KeyCode::Char('c' | 'd') if key.modifiers.contains(KeyModifiers::CONTROL) => Some(Input::Quit),
            _ => None,
        },
        _ => None,
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // The terminal may have been closed.
        let _ = ratatui::try_restore();
        let _ = self.terminal.show_cursor();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ratatui::crossterm::event::KeyEvent;

    #[test]
    fn a_few_keys_end_the_view_and_others_do_not() {
        let key = |code, modifiers| input(&Event::Key(KeyEvent::new(code, modifiers)));
        for code in [KeyCode::Char('q'), KeyCode::Char('Q'), KeyCode::Esc] {
            assert_eq!(key(code, KeyModifiers::NONE), Some(Input::Quit));
        }
        assert_eq!(key(KeyCode::Char('c'), KeyModifiers::CONTROL), Some(Input::Quit));
        for code in [KeyCode::Char('c'), KeyCode::Enter, KeyCode::Char('x')] {
            assert_eq!(key(code, KeyModifiers::NONE), None);
        }
        assert_eq!(input(&Event::Resize(80, 24)), Some(Input::Redraw));
    }
}
