//! Tells Cargo about the folders that `include_dir!` embeds. The macro does not notice a new file.

fn main() {
    for folder in ["assets", "templates", "../../../docs/reference/errors"] {
        println!("cargo::rerun-if-changed={folder}");
    }
}
