//! The program `gregor`: the server and the tools. It runs the simulator's commands in `gregor-sim`.

fn main() -> std::process::ExitCode {
    cli::main(&cli::Program { code_version: env!("GREGOR_CODE_VERSION"), simulator: None })
}
