//! Holds a test's sockets inside a guest; see `e2e::echo`.

fn main() -> anyhow::Result<()> {
    e2e::echo::serve()
}
