# Published test suites from other projects. They are not stored in this repository: each is downloaded from its package registry to
# target/, and patched to use a test server's port.

# Compares the results of a suite with the expected ones. Reads the results as lines `TEST ok` and `TEST FAILED`, and the expected failures
# from the file `expected-failures`, as lines `SUITE TEST: reason`.
judge() {
    local suite=$1 passed=0 expected=0 wrong=0 name result reason
    while read -r name result; do
        reason=$(sed -n "s/^$suite $name: //p" "$here/expected-failures")
        if [ "$result" = ok ]; then
            passed=$((passed + 1))
            # Expected failures only apply to this project, not to etcd.
            [ -z "$reason" ] || [ "$side" = etcd ] || {
                echo "  $name now passes: remove it from expected-failures"
                wrong=$((wrong + 1))
            }
        elif [ -n "$reason" ]; then
            echo "  $name fails as expected: $reason"
            expected=$((expected + 1))
        else
            echo "  $name FAILED"
            wrong=$((wrong + 1))
        fi
    done
    echo "$suite: $passed passed, $expected failed as expected, $wrong unexpected results"
    [ "$passed" -gt 0 ] && [ "$wrong" = 0 ]
}

# The tests in the Rust crate etcd-client. Needs protoc.
rust_suite() {
    local folder=$cache/rust
    if [ ! -d "$folder" ]; then
        mkdir -p "$folder.new/src"
        printf '[package]\nname = "fetch"\nedition = "2024"\n[dependencies]\netcd-client = "=0.21.1"\n[workspace]\n' >"$folder.new/Cargo.toml"
        touch "$folder.new/src/lib.rs"
        (cd "$folder.new" && cargo vendor --quiet >/dev/null)
        mv "$folder.new/vendor/etcd-client" "$folder"
        rm -r "$folder.new"
        echo '[workspace]' >>"$folder/Cargo.toml"
    fi
    sed -i "s/\"localhost:[0-9]*\"/\"localhost:$((first + 1))\"/" "$folder/tests/testing.rs"
    # Ignore the exit codes: `judge` checks each test. The tests require a leader, so like etcd, a server rejects them during a transfer.
    (
        cd "$folder"
        cargo test --no-fail-fast --test client --test namespace -- --skip test_move_leader || true
        cargo test --test client test_move_leader || true
    ) 2>&1 | tee "$work/rust.log" | sed -nE 's/^test ([a-z_:]+) \.\.\. (ok|FAILED)$/\1 \2/p' | judge rust
}

# The tests in the source package of the Python library etcd3.
python_suite() {
    local folder=$cache/python
    if [ ! -e "$folder/tests" ]; then
        python3 -m venv "$folder/venv"
        # Newer versions of the dependencies break the tests, even with etcd.
        "$folder/venv/bin/pip" install --quiet etcd3==0.12.0 'protobuf<3.21' 'tenacity<7' 'hypothesis<6' pytest mock
        "$folder/venv/bin/pip" download --quiet --no-deps --no-binary :all: --dest "$folder" etcd3==0.12.0
        tar -x -C "$folder" -f "$folder"/etcd3-*.tar.gz --strip-components 1 --wildcards '*/tests/*'
    fi
    sed -i "s/etcd3\.client(\(port=[0-9]*\)\?)/etcd3.client(port=$((first + 1)))/" "$folder/tests/test_etcd3.py"
    { (cd "$folder" && PYTHON_ETCD_HTTP_URL=http://127.0.0.1:$((first + 1)) TEST_ETCD_VERSION=v3.5.30 \
        venv/bin/python -m pytest -v --tb=short tests) || true; } 2>&1 | tee "$work/python.log" |
        sed -nE 's/^[^ ]*::(test_\w+) (PASSED|FAILED|ERROR).*/\1 \2/p' | sed 's/PASSED/ok/' | judge python
}
