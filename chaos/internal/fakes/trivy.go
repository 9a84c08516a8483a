package fakes

// TrivyWithOnePackage prints the JSON of Trivy 0.70 for an image with one package. chaos/soak/scan runs the real program.
const TrivyWithOnePackage = `#!/bin/sh
for last; do :; done
case "$1" in
version) echo '{"Version": "0.70.0", "VulnerabilityDB": {"UpdatedAt": "2026-01-01T00:00:00Z"}}' ;;
*) echo '{"SchemaVersion": 2, "ArtifactName": "'"$last"'",
	"Results": [{"Class": "lang-pkgs", "Packages": [{"Name": "left-pad", "Version": "1.3.0"}]}]}' ;;
esac
`
