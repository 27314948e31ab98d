//! The test program of labs 1, 3, 5 and 6. The tests are the library in this folder, so that they
//! are built without the optimisation that `kvserver` gets.

fn main() -> std::process::ExitCode {
    kvserver_labs::main()
}
