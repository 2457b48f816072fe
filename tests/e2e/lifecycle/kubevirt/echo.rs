//! Clients of the guest's servers.

use std::io::{Read, Write};
use std::net::{IpAddr, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use e2e::sockets::Host;

fn connect(from: &Host, to: IpAddr, port: u16) -> Result<TcpStream> {
    let stream = from.run(|| Ok(TcpStream::connect_timeout(&(to, port).into(), Duration::from_secs(2))?))?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Runs a command in the guest.
pub(super) fn shell(from: &Host, to: IpAddr, command: &str) -> Result<String> {
    let (mut stream, mut output) = (connect(from, to, 23)?, String::new());
    stream.write_all(format!("{command}; exit\n").as_bytes())?;
    stream.read_to_string(&mut output)?;
    Ok(output)
}

/// One TCP connection, which exchanges a byte every 10 ms.
pub(super) struct Echo(mpsc::Sender<()>, JoinHandle<Result<Duration>>);

impl Echo {
    pub(super) fn start(from: &Host, to: IpAddr) -> Result<Self> {
        let (mut stream, (stop, stopped)) = (connect(from, to, 7)?, mpsc::channel());
        let mut exchange = move || {
            let begun = Instant::now();
            stream
                .write_all(b"x")
                .and_then(|()| stream.read_exact(&mut [0]))
                .context("the connection broke")?;
            anyhow::Ok(begun.elapsed())
        };
        exchange()?;
        let run = move || {
            let mut longest = Duration::ZERO;
            while stopped.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
                longest = longest.max(exchange()?);
            }
            Ok(longest.max(exchange()?))
        };
        Ok(Self(stop, std::thread::spawn(run)))
    }

    /// The longest wait for an answer, in seconds.
    pub(super) fn end(self) -> Result<f64> {
        drop(self.0);
        Ok(self.1.join().expect("the thread does not panic")?.as_secs_f64())
    }
}
