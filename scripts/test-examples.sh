#!/usr/bin/env bash
# Builds Examples/ as a package of its own, together with every Swift block of the library's documents, and runs its test.
# Then it builds the DocC archive, which checks the links. It needs bin/moonraft.
set -euo pipefail
cd "$(dirname "$0")/.."

# A copy beside Examples/, so its path to this package stays right.
package=.build-examples
mkdir -p "$package"
rm -rf "$package/Sources" "$package/Tests"
cp -rp Examples/Sources Examples/Tests "$package"
cat Examples/Package.swift - >"$package/Package.swift" <<'SWIFT'
package.dependencies.append(.package(url: "https://github.com/swiftlang/swift-docc-plugin", from: "1.4.0"))
package.targets.append(.target(name: "Documents", dependencies: [.product(name: "MoonraftTesting", package: "moonraft")]))
SWIFT

# Each block becomes a function that has a client.
mkdir "$package/Sources/Documents"
python3 - "$package/Sources/Documents" Sources/Client/Moonraft/Documentation.docc/*.md <<'PYTHON'
import re, sys
from pathlib import Path

for page in map(Path, sys.argv[2:]):
    for number, block in enumerate(re.findall(r"^```swift\n(.*?)^```", page.read_text(), re.M | re.S)):
        imports = "".join(re.findall(r"^import .*\n", "import Moonraft\n" + block, re.M))
        body = re.sub(r"^import .*\n", "", block, flags=re.M)
        name = "%s%d" % (page.stem, number)
        Path(sys.argv[1], name + ".swift").write_text("%sfunc snippet%s(client: MoonraftClient) async throws {\n%s}\n" % (imports, name, body))
PYTHON

MOONRAFT_BIN="$PWD/bin/moonraft" swift test --package-path "$package" -debug-info-format none
swift package --package-path "$package" -debug-info-format none generate-documentation --target Moonraft \
    --warnings-as-errors --disable-parameters-and-returns-validation
