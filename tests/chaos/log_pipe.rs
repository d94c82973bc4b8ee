//! The pipe that is a worker's standard error, and so its log: how the parent reads and breaks it.

use std::io::{self, ErrorKind, PipeWriter, Write};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use rustix::io::ioctl_fionbio;
use tokio::net::unix::pipe::Receiver;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

/// Whole pages leave no room in the pipe for a short line.
const FILLER: [u8; 4_096] = [b' '; 4_096];

pub struct LogPipe {
    /// A duplicate of the worker's end. The two share the flag that says whether writes block.
    writer: Arc<PipeWriter>,
    /// Nobody reads the pipe while a fault holds this.
    reading: Arc<Mutex<()>>,
    lines: Arc<AtomicUsize>,
    _reader: AbortOnDropHandle<()>,
}

impl LogPipe {
    /// Also returns the worker's end.
    pub fn open() -> (Self, Stdio) {
        let (reader, writer) = io::pipe().expect("a pipe");
        let workers_end = writer.try_clone().expect("a file descriptor");
        let reader = Receiver::from_owned_fd(reader.into()).expect("it is a pipe");
        let reading = Arc::<Mutex<()>>::default();
        let lines = Arc::<AtomicUsize>::default();
        let reader = tokio::spawn(read(reader, reading.clone(), lines.clone()));
        let pipe = Self {
            writer: Arc::new(writer),
            reading,
            lines,
            _reader: AbortOnDropHandle::new(reader),
        };
        (pipe, workers_end.into())
    }

    /// How many lines the worker has logged.
    pub fn lines(&self) -> usize {
        self.lines.load(Relaxed)
    }

    /// For this long the pipe is full and nobody reads it, so each write blocks.
    pub async fn stall(&self, length: Duration) {
        let not_reading = self.reading.lock().await;
        let is_over = Arc::new(AtomicBool::new(false));
        let filler_must_end = is_over.clone();
        let writer = self.writer.clone();
        // The filler blocks too, once the pipe is full.
        let filler = spawn_blocking(move || {
            while !filler_must_end.load(Relaxed) {
                (&*writer).write_all(&FILLER).expect("the pipe is open");
            }
        });
        sleep(length).await;
        is_over.store(true, Relaxed);
        drop(not_reading);
        filler.await.expect("the filler does not panic");
    }

    /// For this long each write fails at once, as on a full disk. The subscriber reports that to
    /// standard error, which fails too, and so it panics at each line.
    ///
    /// The pipe is full and does not block. Unlike `/dev/full`, the parent can heal that.
    pub async fn fail(&self, length: Duration) {
        let not_reading = self.reading.lock().await;
        ioctl_fionbio(&self.writer, true).expect("the pipe is open");
        while (&*self.writer).write(&FILLER).is_ok() {}
        sleep(length).await;
        ioctl_fionbio(&self.writer, false).expect("the pipe is open");
        drop(not_reading);
    }
}

async fn read(pipe: Receiver, reading: Arc<Mutex<()>>, lines: Arc<AtomicUsize>) {
    let mut unread = Vec::new();
    loop {
        pipe.readable().await.expect("the pipe is open");
        let _reading = reading.lock().await;
        match pipe.try_read_buf(&mut unread) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
        let last_newline = unread.iter().rposition(|byte| *byte == b'\n');
        let complete = Vec::from_iter(unread.drain(..last_newline.map_or(0, |at| at + 1)));
        for line in String::from_utf8_lossy(&complete).lines().map(str::trim) {
            // A log line begins with its date. Any other line may say why the worker has died.
            if line.starts_with(|first: char| first.is_ascii_digit()) {
                lines.fetch_add(1, Relaxed);
            } else if !line.is_empty() {
                eprintln!("{line}");
            }
        }
    }
}
