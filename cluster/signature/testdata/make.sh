#!/bin/sh
# Makes the files beside it: one image, signed by cosign 2.5.0 (as cosign2) and 3.1.1 (as cosign) in each way that needs no
# Fulcio and no Rekor. NAME.manifest is what cosign pushed, NAME.layer what that names. The private keys are thrown away.
#
#	sh make.sh 127.0.0.1:5000    # an empty registry with the referrers API, without TLS and login
set -eu
out=$(cd "$(dirname "$0")" && pwd) registry=$1 work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
export COSIGN_PASSWORD='' HOME="$work"

authority='-addext basicConstraints=critical,CA:true -addext keyUsage=critical,keyCertSign'
certify() { # name, subject, options
	name=$1 subject=$2 && shift 2
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 -keyout "$name.pk" -out "$name.pem" -subj "$subject" "$@"
}
certify root /CN=root $authority
certify middle /CN=middle -CA root.pem -CAkey root.pk $authority
certify leaf /CN=builds -CA middle.pem -CAkey middle.pk -addext basicConstraints=CA:false -addext keyUsage=critical,digitalSignature \
	-addext extendedKeyUsage=codeSigning -addext subjectAltName=email:builds@example.com
cat middle.pem root.pem >chain.pem
openssl genpkey -algorithm RSA -out rsa.pk
openssl genpkey -algorithm ED25519 -out ed25519.pk
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out p384.pk
for key in leaf rsa ed25519 p384; do cosign import-key-pair --key $key.pk --output-key-prefix $key; done
for key in first second; do cosign generate-key-pair --output-key-prefix $key; done
echo '{"mediaType":"application/vnd.dev.sigstore.trustedroot+json;version=0.1"}' >no-root.json
cp first.pub second.pub rsa.pub ed25519.pub p384.pub root.pem middle.pem "$out"

printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[]}' >"$out/image.manifest"
digest=sha256:$(sha256sum <"$out/image.manifest" | cut -c1-64)
get() { curl -fsSL -H 'Accept: application/vnd.oci.image.manifest.v1+json' "http://$registry/v2/$name/$1"; }
run() { # name, command
	name=$1 && shift
	curl -fsS -T "$out/image.manifest" -H 'Content-Type: application/vnd.oci.image.index.v1+json' "http://$registry/v2/$name/manifests/v1"
	"$@" --yes --tlog-upload=false --allow-http-registry "$registry/$name@$digest"
	referrer=$(get "referrers/$digest" | jq -r '.manifests[0].digest // empty')
	get "manifests/${referrer:-sha256-${digest#*:}.sig}" >"$out/$name.manifest"
	get "blobs/$(jq -r '.layers[0].digest' "$out/$name.manifest")" >"$out/$name.layer"
}
offline='--use-signing-config=false --trusted-root no-root.json'
run tag-two cosign2 sign --key first.key
run tag-two cosign2 sign --key second.key
run experimental env COSIGN_EXPERIMENTAL=1 cosign2 sign --key first.key --registry-referrers-mode oci-1-1
run tag-certificate cosign2 sign --key leaf.key --certificate leaf.pem --certificate-chain chain.pem
run tag-by-3 cosign sign --key first.key --new-bundle-format=false $offline
run bundle cosign sign --key first.key $offline
run bundle-certificate cosign sign --key leaf.key --certificate leaf.pem --certificate-chain chain.pem $offline
echo '{}' >predicate.json
run attestation cosign attest --key first.key --type https://example.com/tested --predicate predicate.json $offline
for key in rsa ed25519 p384; do
	run tag-$key cosign2 sign --key $key.key
	run bundle-$key cosign sign --key $key.key $offline
done
