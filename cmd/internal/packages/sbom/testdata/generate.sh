#!/bin/sh
# Regenerates the SBOMs in this folder with syft and trivy, from an image with three packages. It needs no network.
set -eu
out=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p root/etc root/lib/apk/db root/app/node_modules/left-pad root/app/node_modules/@acme/ui
echo 3.20.0 >root/etc/alpine-release
printf 'ID=alpine\nVERSION_ID=3.20.0\n' >root/etc/os-release
printf 'P:xz-libs\nV:5.6.1-r3\nA:x86_64\nL:GPL-2.0-or-later AND 0BSD\no:xz\n\n' >root/lib/apk/db/installed
echo '{"name":"left-pad","version":"1.3.0","license":"WTFPL"}' >root/app/node_modules/left-pad/package.json
echo '{"name":"@acme/ui","version":"2.0.0","license":"(MIT OR Apache-2.0)"}' >root/app/node_modules/@acme/ui/package.json
tar -C root -cf layer.tar .
printf '{"os":"linux","architecture":"amd64","rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
	"$(sha256sum <layer.tar | cut -c1-64)" >config.json
echo '[{"Config":"config.json","RepoTags":["app:v1"],"Layers":["layer.tar"]}]' >manifest.json
tar -cf app.tar manifest.json config.json layer.tar

export SYFT_CHECK_FOR_APP_UPDATE=false SYFT_CACHE_DIR="$work/cache"
syft -q docker-archive:app.tar -o "spdx-json=$out/syft.spdx.json" -o "spdx-tag-value=$out/syft.spdx" \
	-o "cyclonedx-json=$out/syft.cdx.json" -o "cyclonedx-xml=$out/syft.cdx.xml"
offline="-q --cache-dir cache --offline-scan --skip-db-update --skip-java-db-update --skip-version-check --disable-telemetry"
trivy image $offline --input app.tar -f spdx-json -o "$out/trivy.spdx.json"
trivy image $offline --input app.tar -f cyclonedx -o "$out/trivy.cdx.json"

# Trivy needs a database to identify JAR files, so the Java package comes from a lock file.
mkdir java
echo 'org.apache.logging.log4j:log4j-core:2.14.1=runtimeClasspath' >java/gradle.lockfile
syft -q dir:java -o "spdx-json=$out/java-syft.spdx.json"
trivy fs $offline java -f cyclonedx -o "$out/java-trivy.cdx.json"
