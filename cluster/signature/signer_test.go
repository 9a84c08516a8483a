package signature

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func utf16(ascii string) []byte {
	out := []byte{0xff, 0xfe}
	for _, b := range []byte(ascii) {
		out = append(out, b, 0)
	}
	return out
}

func TestKeyIsReadFromAnyEncoding(t *testing.T) {
	clean := string(file(t, "first.pub"))
	block, _ := pem.Decode([]byte(clean))
	for name, saved := range map[string]string{
		"CRLF and a mark": "\ufeff" + strings.ReplaceAll(clean, "\n", "\r\n"),
		"UTF-16":          string(utf16(clean)),
		"indented":        "  " + strings.ReplaceAll(clean, "\n", "\n  "),
		"one line":        strings.ReplaceAll(clean, "\n", " "),
		"escaped":         strings.ReplaceAll(clean, "\n", `\n`),
		"commented":       "# builds\n" + clean + "since May",
		"DER":             string(block.Bytes),
		"bare":            base64.StdEncoding.EncodeToString(block.Bytes) + "\n",
		"base64":          base64.StdEncoding.EncodeToString([]byte(clean)),
	} {
		text, err := Text([]byte(saved))
		ids, idErr := KeyIDs([]byte(saved))
		if err != nil || idErr != nil || Check(byKey("k", text)) != nil || len(ids) != 1 || !bytes.Equal(ids[0], keyID(block.Bytes)) {
			t.Errorf("%s: got %q, %x, %v, %v", name, text, ids, err, idErr)
		}
	}
}

func TestPrivateKeyIsRejectedAndNotEchoed(t *testing.T) {
	key := st.NewKey(t)
	der, err := x509.MarshalPKCS8PrivateKey(key.PrivateKey)
	st.Must(t, err)
	private, roots := writePEM("ENCRYPTED SIGSTORE PRIVATE KEY", der), string(file(t, "root.pem"))
	bare, wrapped := base64.StdEncoding.EncodeToString(der), base64.StdEncoding.EncodeToString([]byte(private))
	var all []error
	for _, saved := range []string{private, string(der), bare, wrapped, string(utf16(private)), key.PEM() + private} {
		_, err := Text([]byte(saved))
		all = append(all, err)
	}
	for _, s := range signerList(byKey("k", key.PEM()+private), byKey("k", bare), byKey("k", wrapped), byCertificate(roots, private, ""), byIdentity(private, "i", "s", "")) {
		all = append(all, Check(s))
	}
	for i, err := range all {
		if err == nil || !strings.HasSuffix(err.Error(), errPrivateKey.Error()) || strings.Contains(err.Error(), bare[:40]) {
			t.Errorf("%d: got %v", i, err)
		}
	}
}

func TestInvalidSignerErrors(t *testing.T) {
	key, roots := string(file(t, "first.pub")), string(file(t, "root.pem"))
	notary := func(statement string, stores ...*metav1.TrustStore) *metav1.Signer {
		return &metav1.Signer{Kind: &metav1.Signer_Notation{Notation: &metav1.NotationSigner{Statement: statement, Stores: stores}}}
	}
	for want, s := range map[string]*metav1.Signer{
		"has no type":                            {},
		"key: is empty":                          byKey("k", " \n"),
		"give the content of a PEM file":         byKey("k", "cosign.pub"),
		"without its BEGIN or END":               byKey("k", key+key[:60]),
		"block 1 is damaged":                     byKey("k", strings.Replace(key, "\n", "\n…", 1)),
		"key 1 is damaged":                       byKey("k", writePEM(pemKey, []byte("no key"))),
		"openssl x509 -pubkey":                   byKey("k", roots),
		"has 17 keys":                            byKey("k", strings.Repeat(key, 17)),
		"limit of 262144 bytes":                  byKey("k", strings.Repeat(" ", maxFile)+key),
		"not UTF-8":                              byKey("k", "\xe4"+key),
		"roots: block 1 is a PUBLIC KEY":         byCertificate(key, "s", ""),
		"either a subject or a pattern":          byCertificate(roots, "", ""),
		"is not a valid regular expression":      byCertificate(roots, "", "a)|(b"),
		"issuer: is empty":                       byIdentity("{}", "", "s", ""),
		"trusted root: is not a trusted_root":    byIdentity(`{"signed":{}}`, "i", "s", ""),
		"has no certificateAuthorities":          byIdentity(`{"mediaType":"application/vnd.dev.sigstore.trustedroot+json;version=0.1"}`, "i", "s", ""),
		"trusted root: line 2 is not valid JSON": byIdentity("{\n“a”: 1}", "i", "s", ""),
		`"ca:acme": is named by statement`:       notary(statement("a", `"*"`, "strict", "*")),
		"does not enforce authenticity":          notary(statement("a", `"*"`, "audit", "*"), &metav1.TrustStore{Name: "ca:acme", Pem: roots}),
	} {
		if err := Check(s); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
