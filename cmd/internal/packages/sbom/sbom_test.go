package sbom

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// fixture returns an SBOM that Syft or Trivy wrote; see testdata/generate.sh.
func fixture(t testing.TB, name string) string {
	t.Helper()
	content, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// statement follows https://github.com/in-toto/attestation/blob/main/spec/v1/statement.md.
func statement(predicate string) string {
	return `{"_type":"https://in-toto.io/Statement/v1","subject":[{"digest":{"sha256":"00"}}],"predicate":` + predicate + `}`
}

// envelope follows https://github.com/secure-systems-lab/dsse/blob/master/envelope.md.
func envelope(e *base64.Encoding, payload string) string {
	return `{"payloadType":"application/vnd.in-toto+json", "payload" : "` + e.EncodeToString([]byte(payload)) + `","signatures":[]}`
}

func wantFixturePackages(t *testing.T, name, content string) {
	t.Helper()
	d, err := Parse(strings.NewReader(content))
	if err != nil || (d.Format == "spdx") != strings.Contains(name, "spdx") {
		t.Fatalf("%s: got the format %q and %v", name, d.Format, err)
	}
	got := slices.DeleteFunc(d.Packages, func(p Package) bool { return p.Name == "alpine" })
	want := []Package{
		{Name: "@acme/ui", Version: "2.0.0", PURL: "pkg:npm/%40acme/ui@2.0.0", License: "MIT OR Apache-2.0"},
		{Name: "left-pad", Version: "1.3.0", PURL: "pkg:npm/left-pad@1.3.0", License: "WTFPL"},
		{Name: "xz-libs", Version: "5.6.1-r3", PURL: "pkg:apk/alpine/xz-libs@5.6.1-r3", License: "GPL-2.0-or-later"},
	}
	if !slices.EqualFunc(got, want, func(a, b Package) bool {
		return a.Name == b.Name && a.Version == b.Version && a.PURL == b.PURL && strings.Contains(a.License, b.License)
	}) {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func TestDocumentsOfSyftAndTrivyAreReadInEveryWrapping(t *testing.T) {
	for _, name := range []string{"syft.spdx.json", "syft.spdx", "syft.cdx.json", "syft.cdx.xml", "trivy.spdx.json", "trivy.cdx.json"} {
		plain := fixture(t, name)
		predicate := plain
		if !strings.HasSuffix(name, ".json") {
			predicate = fmt.Sprintf("%q", plain)
		}
		utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(plain)
		payload := `{"comment":"???>>>",` + statement(predicate)[1:] // needs the last two digits of base64
		signed := envelope(base64.StdEncoding, payload)
		for wrapping, content := range map[string]string{
			"plain":        plain,
			"BOM and CRLF": "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n"),
			"CR":           strings.ReplaceAll(plain, "\n", "\r"),
			"UTF-16":       utf16,
			"statement":    statement(predicate),
			"cosign 1":     statement(`{"Data":` + predicate + `}`),
			"DSSE":         signed,
			"URL-safe":     envelope(base64.RawURLEncoding, payload),
			"escaped":      strings.NewReplacer("/", `\/`, "+", `\u002B`, "=", `\u003d`).Replace(signed),
			"bundle":       `{"verificationMaterial":{"publicKey":{"hint":"x"},"tlogEntries":[]},"dsseEnvelope":` + signed + `}`,
		} {
			wantFixturePackages(t, name+", "+wrapping, content)
		}
	}
}

func TestMavenPackagesAreNamedWithTheirGroup(t *testing.T) {
	for _, name := range []string{"java-syft.spdx.json", "java-trivy.cdx.json"} {
		d, err := Parse(strings.NewReader(fixture(t, name)))
		if !slices.ContainsFunc(d.Packages, func(p Package) bool { return p.Name == "org.apache.logging.log4j:log4j-core" }) {
			t.Errorf("%s: got %q and %v", name, d.Packages, err)
		}
	}
}

func TestUnusualAndUnusableDocuments(t *testing.T) {
	components := func(list string) string { return `{"bomFormat":"CycloneDX","components":[` + list + `]}` }
	nested := strings.Repeat(`{"components":[`, 1000) + strings.Repeat("]}", 1000)
	var many strings.Builder
	for i := range MaxPackages {
		fmt.Fprintf(&many, `{"name":"p%d"},`, i)
	}
	for _, c := range []struct{ content, want string }{
		{components(`{"name":"a","components":[{"name":"b\u001b\u0000c"}]},{"name":"a"},null`), "[{a   } {b  c   }]"},
		{`{"packages":[{"name":"a","SPDXID":"a","supplier":"Acme","externalRefs":[null]}],"spdxVersion":"SPDX-2.2"}`, "[{a   }]"},
		{"SPDXVersion: SPDX-2.3\nPackageName: a\nPackageComment: <text>\nPackageName: b\n</text>\nPackageVersion: 1", "[{a 1  }]"},
		{`{"bomFormat":"CycloneDX","components":null}`, "[] <nil>"},
		{components(many.String() + `{"name":"p0"}`), "{p9999   }] <nil>"},
		{components(many.String() + `{"name":"more"}`), "the limit is 50000 packages"},
		{components(`{"name":"` + strings.Repeat("a", maxEntryBytes+1<<16) + `"}`), "components[0]: the document is too large"},
		{components(`{"components":[` + strings.Repeat("{},", 2*maxEntryValues) + `{}]}`), "the limit of one entry"},
		{"<bom><components><component>" + strings.Repeat("<name/>", 2*maxEntryValues), "the limit of one entry"},
		{components(`{"name":"a","version":1}`), `malformed: components[0]: unexpected number in the field "version"`},
		{`{"bomFormat":"CycloneDX","components":{}}`, "malformed: components: expected a list"},
		{components(`{"components":[` + strings.Repeat(nested+",", maxEntryValues/500) + `{}]}`), "the limit of one entry"},
		{`{"bomFormat":"CycloneDX","metadata":{"component":{"name":"a","purl":"pkg:npm/a"}}}`, "[{a  pkg:npm/a }]"},
		{`{"bomFormat":"CycloneDX","metadata":{"component":{"name":".","components":[{"name":"b"}]}}}`, "[{b   }]"},
		{"<bom><metadata><component><name>a</name><purl>pkg:npm/a</purl></component></metadata></bom>", "[{a  pkg:npm/a }]"},
		{`{"bomFormat":"CycloneDX","specVersion":"1.99","metadata":[],"components":[{"name":"a"}]}`, "[{a   }]"},
		{components(`{"name":"a","licenses":[1]}`), `unexpected number in the field "licenses"`},
		{"", "empty or truncated"},
		{`{"bomFormat":"CycloneDX","components":[{"name":"a"}`, "empty or truncated"},
		{fixture(t, "syft.spdx.json")[:3000], "empty or truncated"},
		{strings.TrimSuffix(components(`{"name":"a"}`), "}"), "empty or truncated"},
		{fixture(t, "syft.cdx.xml")[:3000], "malformed"},
		{`{"payload":"!!!!"}`, "malformed"},
		{`{"@context":"https://openvex.dev/ns/v0.2.0","@graph":[]}`, "unsupported format"},
		{`{"@graph":` + strings.Repeat("[", 100), "levels of nesting"},
		{`{"@graph":[{"type":`, "empty or truncated"},
		{`{"bomFormat":"CycloneDX","unused":[{"a":"}]}`, "empty or truncated"},
		{"<html></html>", "unsupported format"},
		{"\x1f\x8b\x08", "without compression"},
		{strings.Repeat(`{"predicate":`, 100), "unsupported format"},
	} {
		d, err := Parse(strings.NewReader(c.content))
		if got := strings.ReplaceAll(fmt.Sprint(d.Packages, err), "   }", "}"); !strings.Contains(got, c.want) {
			t.Errorf("%.80q: got %.200q, want %q", c.content, got, c.want)
		}
	}
}

func TestUnusedContentDoesNotCountTowardTheLimits(t *testing.T) {
	long := strings.Repeat("a", maxEntryBytes+1<<16)
	properties := `"properties":[` + strings.Repeat(`{"name":"a","value":"]}"},`, maxEntryValues) +
		`{"value":"` + long + `"},{"value":"xz","name":"aquasecurity:trivy:SrcName"}]`
	for name, content := range map[string]string{
		"JSON": `{"bomFormat":"CycloneDX","metadata":{` + properties + `},"components":[{` + properties +
			`,"name":"a","licenses":[{"expression":"MIT"}]}]}`,
		"XML": `<c:bom xmlns:c="c"><!-- <a> ' --><c:components><component><description a="/>"><![CDATA[</a>` + long + `]]]></description>
			<name><![CDATA[a]]></name><licenses><license><id>MIT</id><text>` + long + `</text></license></licenses><properties>` +
			strings.Repeat(`<property name="a"/>`, 2*maxEntryValues) +
			`<property name="aquasecurity:trivy:SrcName">xz</property></properties></component></c:components></c:bom>`,
	} {
		d, err := Parse(strings.NewReader(content))
		if !slices.Equal(d.Packages, []Package{{Name: "a", License: "MIT", Source: "xz"}}) {
			t.Errorf("%s: got %q and %v", name, d.Packages, err)
		}
	}
}

type panickingReader struct{}

func (panickingReader) Read([]byte) (int, error) { panic("index out of range") }

func TestAFileWithSeveralDocumentsIsRejected(t *testing.T) {
	const plain = `{"spdxVersion": "SPDX-2.3", "comment": "\"}{ \\", "packages": [{"name": "a"}]}`
	for _, document := range []string{plain, envelope(base64.StdEncoding, statement(plain))} {
		if d, err := Parse(strings.NewReader(document + "\r\n")); err != nil || len(d.Packages) != 1 {
			t.Errorf("one document: %v, %v", d, err)
		}
		if _, err := Parse(strings.NewReader(document + "\n" + document)); !errors.Is(err, errSeveral) {
			t.Errorf("two documents: %v", err)
		}
	}
}

func TestAPanicRejectsTheDocument(t *testing.T) {
	if _, err := Parse(panickingReader{}); err == nil {
		t.Error("the document is accepted")
	}
}

func FuzzParse(f *testing.F) {
	for _, name := range []string{"syft.spdx", "syft.cdx.xml", "java-syft.spdx.json", "java-trivy.cdx.json"} {
		f.Add([]byte(fixture(f, name)))
		f.Add([]byte(envelope(base64.StdEncoding, statement(fixture(f, name)))))
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		d, _ := Parse(bytes.NewReader(content))
		for _, p := range d.Packages {
			if p.Name == "" || strings.ContainsAny(fmt.Sprint(p), "\x00\x1b\n") {
				t.Errorf("got %q", p)
			}
		}
	})
}

func TestTrivyIsRecognizedWithoutADistribution(t *testing.T) {
	const packages = `","packages":[{"name":"i","primaryPackagePurpose":"CONTAINER"},{"name":"a"}]}`
	for document, want := range map[string]Extent{
		`{"bomFormat":"CycloneDX","components":[{"name":"a"}],"metadata":{"component":{"name":"i","type":"container",
			"properties":[{"name":"aquasecurity:trivy:SchemaVersion","value":"2"}]}}}`: WithoutPrograms,

		`{"spdxVersion":"SPDX-2.3","documentNamespace":"http://trivy.dev/container_image/i` + packages:   WithoutPrograms,
		`{"spdxVersion":"SPDX-2.3","documentNamespace":"https://anchore.com/syft/image/trivy` + packages: Complete,

		"SPDXVersion: SPDX-2.3\nDocumentNamespace: http://aquasecurity.github.io/trivy/container_image/i\n" +
			"PackageName: i\nPrimaryPackagePurpose: CONTAINER\nPackageName: a\n": WithoutPrograms,
	} {
		if got, err := Parse(strings.NewReader(document)); err != nil || got.Extent != want {
			t.Errorf("%s: got %v, %v; want %v", document, got.Extent, err, want)
		}
	}
}
