//! Runs commands in a daemon of FRR as `vtysh` does, which would cost a large process each time.

use anyhow::{Result, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

pub(crate) struct Vty(BufReader<UnixStream>);

impl Vty {
    pub(crate) async fn connect(socket: &str) -> Result<Self> {
        Ok(Self(BufReader::new(UnixStream::connect(socket).await?)))
    }

    /// Returns the command's output.
    pub(crate) async fn run(&mut self, command: &str) -> Result<Vec<u8>> {
        self.0.write_all(format!("{command}\0").as_bytes()).await?;
        let mut output = Vec::new();
        self.0.read_until(0, &mut output).await?;
        ensure!(output.pop() == Some(0), "the daemon closed the connection");
        // Two more zeros and the status end the output.
        let mut end = [0; 3];
        self.0.read_exact(&mut end).await?;
        ensure!(end[2] == 0, "`{command}` failed: {}", String::from_utf8_lossy(&output).trim());
        Ok(output)
    }

    pub(crate) async fn configure(&mut self, commands: &[String]) -> Result<()> {
        let commands = commands.iter().map(String::as_str);
        for command in ["enable", "configure terminal"].into_iter().chain(commands).chain(["end"]) {
            self.run(command).await?;
        }
        Ok(())
    }
}
