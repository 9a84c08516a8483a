package verdictfile

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

const fullPolicy = `signers:
  - {name: release, key: keys/release.pub}
  - name: corp
    certificate: {roots: ca.pem, subject: ci@example.com}
  - name: acme
    notation: {trust_policy: notation/trustpolicy.json}
require:
  - {name: signed, repositories: team/**, tags: [prod-*], signed_by: [release, acme], pulls: refuse}
  - {name: both, repositories: bank/**, signed_by_all: [release, corp]}
gates:
  - {name: sound, repositories: team/**, severity: High, ignore_unfixed: True, grace: 7d}
`

func statement(name, scope, level string) string {
	trust := `, "trustStores": ["ca:acme"], "trustedIdentities": ["*"]`
	if level == "skip" {
		trust = ""
	}
	return fmt.Sprintf(`{"name": %q, "registryScopes": [%q], "signatureVerification": {"level": %q}%s}`, name, scope, level, trust)
}

// folder creates a directory with the files that policies reference, each transformed by save.
func folder(t *testing.T, save func(string) string) string {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	public, _ := x509.MarshalPKIXPublicKey(key.Public())
	private, _ := x509.MarshalPKCS8PrivateKey(key)
	ca := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: time.Unix(4e9, 0)}
	ca.Subject.CommonName = "acme"
	der, err := x509.CreateCertificate(nil, ca, ca, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	text := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	dir := t.TempDir()
	for name, content := range map[string]string{
		"keys/release.pub": text("PUBLIC KEY", public), "cosign.pub": text("PUBLIC KEY", public), "cosign.key": text("PRIVATE KEY", private), "empty.pub": "",
		"ca.pem": text("CERTIFICATE", der), "notation/truststore/x509/ca/acme/ca.crt": text("CERTIFICATE", der),
		"notation/trustpolicy.json": `{"version": "1.0", "trustPolicies": [` + statement("Team Images", "r.test/team/app", "strict") + ",\n" +
			statement("rest", "*", "strict") + ",\n" + statement("toys", "r.test/toys", "skip") + "]}\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(save(content)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func asIs(s string) string { return s }

func parsed(t *testing.T, dir, body string) *File {
	t.Helper()
	f, err := Parse(filepath.Join(dir, "p.yml"), []byte(body))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestAllKeysAreParsed(t *testing.T) {
	f := parsed(t, folder(t, asIs), fullPolicy)
	got, lacks := Difference(nil, f.Policy)
	got = regexp.MustCompile(`content \w+|\n *\+`).ReplaceAllString(got, "")
	want := "+ signature policy both repositories: bank/** signed_by_all: corp, release" +
		" signature policy signed repositories: team/** tags: prod-* signed_by: acme-rest, acme-team-images, release pulls: deny" +
		" signer acme-rest notation:  except: team/app, toys signer acme-team-images notation:  repositories: team/app" +
		" signer corp certificate:  subject: ci@example.com signer release key: " +
		" vulnerability policy sound repositories: team/** severity: high ignore_unfixed: true grace: 7d\n"
	if got != want || lacks || !strings.Contains(fmt.Sprint(f.Warnings), "toys") {
		t.Errorf("got\n%s\nexpected\n%s\nwarnings: %q", got, want, f.Warnings)
	}
}

func TestFileEncodingDoesNotChangePolicy(t *testing.T) {
	clean := parsed(t, folder(t, asIs), fullPolicy)
	crlf := func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }
	for name, save := range map[string]func(string) string{
		"CRLF": crlf, "BOM": func(s string) string { return "\ufeff" + s }, "empty lines": func(s string) string { return "\n" + s + "\n\n" },
		"UTF-16": func(s string) string {
			out, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf(s))
			return out
		},
	} {
		if difference, _ := Difference(clean.Policy, parsed(t, folder(t, save), save(fullPolicy)).Policy); difference != "" {
			t.Errorf("%s:\n%s", name, difference)
		}
	}
	dir := folder(t, asIs)
	key, _ := os.ReadFile(filepath.Join(dir, "cosign.pub"))
	if err := os.WriteFile(filepath.Join(dir, "secret.b64"), []byte(base64.StdEncoding.EncodeToString(key)), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, value := range []string{fmt.Sprintf("%q", key), "secret.b64", filepath.Join(dir, "cosign.pub")} {
		if difference, _ := Difference(clean.Policy, parsed(t, dir, strings.Replace(fullPolicy, "keys/release.pub", value, 1)).Policy); difference != "" {
			t.Errorf("key: %s:\n%s", value, difference)
		}
	}
}

func TestErrorsIncludeTheLine(t *testing.T) {
	dir := folder(t, asIs)
	for _, c := range [][3]string{
		{"keys/release.pub", "absent.pub", "p.yml:2: key: open "},
		{"keys/release.pub", "cosign.key", "cosign.key contains a private key"},
		{"keys/release.pub", "empty.pub", "p.yml:2: signer release: key"},
		{"keys/release.pub", `"-"`, "p.yml:2: key: open "},
		{"keys/release.pub", `""`, "p.yml:2: key: is empty"},
		{"require:", "# -----BEGIN EC PRIVATE KEY-----\nrequire:", "p.yml:7: contains a private key"},
		{", key: keys/release.pub", "", "p.yml:2: has 0 of the keys key,"},
		{", subject: ci@example.com", "", "p.yml:4: has 0 of the keys subject,"},
		{"name: corp", "name: release", `p.yml:3: name: "release" is already used in line 2`},
		{"json}", "json, statement: toys}", "p.yml:6: statement: got"},
		{"json}", "json, trust_store: nowhere}", "p.yml:6: trust_policy: "},
		{"name: acme", "name: acme\n    repositories: a/b", "p.yml:6: repositories: a notation signer"},
		{"[prod-*]", "[]", "p.yml:8: tags: is empty"},
		{"tags:", "tag:", "p.yml:8: unknown key"},
		{"[release, acme]", "[relase]", `p.yml:8: signed_by: got "relase"`},
		{"[release, corp]", "[release, acme]", "p.yml:9: signed_by_all: acme has several"},
		{"pulls: refuse", "pulls: block", "p.yml:8: pulls: got"},
		{"repositories: bank/**, ", "", "p.yml:9: repositories: is missing"},
		{"name: both", "name: Both", `p.yml:9: require: "Both"`},
		{"High", "unknown", "p.yml:11: severity: got"},
		{"severity: High, ", "", "p.yml:11: severity: is missing"},
		{"True", "", "p.yml:11: ignore_unfixed: got nothing"},
		{"7d", "7", "p.yml:11: grace: got"},
		{"7d", "36h", "p.yml:11: grace: got"},
		{"7d", "999d", "p.yml:11: gates: "},
		{fullPolicy[strings.Index(fullPolicy, "require:"):], "", "may be truncated"},
		{fullPolicy, "", "p.yml"},
	} {
		_, err := Parse(filepath.Join(dir, "p.yml"), []byte(strings.Replace(fullPolicy, c[0], c[1], 1)))
		if err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("with %q for %.30q: got %v, expected %q", c[1], c[0], err, c[2])
		}
	}
}
