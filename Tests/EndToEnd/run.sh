#!/bin/sh
# Runs the end-to-end tests with real clients over real sockets.
#
#   Tests/EndToEnd/run.sh                      against $MOONRAFT_BIN, bin/moonraft or .build/debug/moonraft
#   E2E_TARGET=etcd Tests/EndToEnd/run.sh      the parity part against real etcd 3.5.1, to prove the tests themselves
#   Tests/EndToEnd/run.sh --smoke              the tests that smoke.txt lists, as in `make test`
#   Tests/EndToEnd/run.sh auth                 one directory
#   Tests/EndToEnd/run.sh test_kv.py -k sort   any pytest arguments
#
# A virtual environment with the clients is made in .build-venv when it is missing.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
packages=
if [ "${1:-}" = --smoke ]; then
    shift
    packages=smoke
    set -- $(sed 's/#.*//' "$here/smoke.txt") -m "not long" "$@"
fi
python=$("$here/../../scripts/venv.sh" $packages)
protobuf=$("$python" "$here/support/native_protobuf.py")
export PYTHONPATH="$protobuf${PYTHONPATH:+:$PYTHONPATH}"

cd "$here"
# A test file can be named without its directory.
for argument; do
    shift
    case $argument in
        test_*.py | test_*.py::*) argument=$(echo */"${argument%%.py*}.py")${argument#*.py} ;;
    esac
    set -- "$@" "$argument"
done

# pytest needs ten seconds to compile the test files. With their bytecode, the workers do not all repeat that.
unset PYTHONDONTWRITEBYTECODE
case " $*" in
    *" -n"*) "$python" -m pytest --collect-only "$@" >/dev/null || true ;;
esac
exec "$python" -m pytest -q "$@"
