package pemfile

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"math/big"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

func newPair(t *testing.T, serial int64) (certificate, key string) {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, _ := x509.MarshalPKCS8PrivateKey(private)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

func utf16(order unicode.Endianness, mark unicode.BOMPolicy) func(string) string {
	return func(s string) string {
		encoded, _ := unicode.UTF16(order, mark).NewEncoder().String(strings.ReplaceAll(s, "\n", "\r\n"))
		return encoded
	}
}

var savedAs = map[string]func(string) string{
	"clean":              func(s string) string { return s },
	"UTF-8 with BOM":     func(s string) string { return "\ufeff" + s },
	"UTF-16LE":           utf16(unicode.LittleEndian, unicode.UseBOM),
	"UTF-16BE":           utf16(unicode.BigEndian, unicode.UseBOM),
	"UTF-16 without BOM": utf16(unicode.LittleEndian, unicode.IgnoreBOM),
	"CRLF":               strings.NewReplacer("\n", "\r\n").Replace,
	"CR":                 strings.NewReplacer("\n", "\r").Replace,
	"one line":           strings.NewReplacer("\n", " ").Replace,
	"no final newline":   strings.TrimSpace,
	"indented":           func(s string) string { return "  " + strings.ReplaceAll(s, "\n", " \n  ") },
	"comment":            func(s string) string { return "# Főtanúsítvány\n" + s },
}

func TestEveryEncodingGivesTheSameCertificatesAndKey(t *testing.T) {
	first, key := newPair(t, 1)
	second, _ := newPair(t, 2)
	for name, save := range savedAs {
		if _, err := KeyPair([]byte(save(first)), []byte(save(key))); err != nil {
			t.Errorf("key pair as %s: %v", name, err)
		}
		bundles := map[string]string{"one file": save(first + second)}
		for other, saveOther := range savedAs {
			bundles["followed by "+other] = save(first) + saveOther(second)
		}
		for how, bundle := range bundles {
			all, damaged := Certificates([]byte(bundle))
			if len(all) != 2 || damaged != 0 || all[0].SerialNumber.Int64() != 1 || all[1].SerialNumber.Int64() != 2 {
				t.Errorf("%s, %s: got %d certificates and %d damaged, want both", name, how, len(all), damaged)
			}
		}
	}
}

func TestACommentedCertificateIsNotTrusted(t *testing.T) {
	certificate, _ := newPair(t, 1)
	for _, file := range []string{"#" + certificate, "# " + strings.ReplaceAll(certificate, "\n", "\n# ")} {
		if all, damaged := Certificates([]byte(file)); len(all) != 0 || damaged != 0 {
			t.Errorf("got %d certificates and %d damaged from\n%s", len(all), damaged, file)
		}
	}
}

func TestUnusableFilesAreExplained(t *testing.T) {
	certificate, key := newPair(t, 1)
	block, _ := pem.Decode([]byte(certificate))
	for file, want := range map[string]string{key: "has no certificate", certificate[:100]: "truncated", string(block.Bytes): "-inform der"} {
		if err := AddTo(x509.NewCertPool(), []byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	if _, err := KeyPair(block.Bytes, []byte(key)); err == nil || !strings.Contains(err.Error(), "-inform der") {
		t.Errorf("key pair with a DER certificate: got %v", err)
	}
	if all, damaged := Certificates([]byte(certificate[:100] + "\n" + certificate)); len(all) != 1 || damaged != 1 {
		t.Errorf("got %d certificates and %d damaged, want 1 and 1", len(all), damaged)
	}
}

//test:norace
func TestProductCodeLoadsPEMFilesOnlyHere(t *testing.T) {
	direct := regexp.MustCompile(`AppendCertsFromPEM|tls\.(Load)?X509KeyPair`)
	tree := os.DirFS("../..")
	exempt := []string{"bin", "chaos", "blobs/pemfile", "blobs/blobstest"}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if slices.Contains(exempt, name) || name != "." && name[0] == '.' && entry.IsDir() {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		if call := direct.Find(source); call != nil {
			t.Errorf("%s calls %s: use package pemfile", name, call)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
