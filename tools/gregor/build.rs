//! Computes the code version.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    code_version::emit()
}
