package remotes

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/cluster/trusttest"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// issue returns a client certificate and its key, in PEM.
func issue(ca *trusttest.CA, change ...func(*x509.Certificate)) (certificate, key string) {
	dir := ca.T.TempDir()
	ca.Issue(dir, "edge", change...)
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			ca.T.Fatal(err)
		}
		return string(text)
	}
	return read("tls.crt"), read("tls.key")
}

func certificateSettings(certificate, key string) string {
	return fmt.Sprintf(`url: "https://up.test" client_certificate: %q client_key: %q `, certificate, key)
}

// newLoopbackRemotes returns a Remotes without a ledger, whose egress filter allows loopback.
func newLoopbackRemotes(t *testing.T) *Remotes {
	keys, err := trust.New([]string{trust.GenerateSecret()}, "a", nil)
	if err != nil {
		t.Fatal(err)
	}
	allow := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("::1/128")}
	return New(Config{Keys: keys, Log: slog.New(slog.DiscardHandler), Dialer: egress.New(egress.Config{Allow: allow})})
}

func TestClientCertificateIsPresentedOnlyToRegistryAndTokenServer(t *testing.T) {
	ca := trusttest.New(t, "clients", nil)
	serve := func(auth tls.ClientAuthType, handler http.HandlerFunc) *httptest.Server {
		s := httptest.NewUnstartedServer(handler)
		s.Config.ErrorLog, s.TLS = log.New(io.Discard, "", 0), &tls.Config{ClientAuth: auth, ClientCAs: x509.NewCertPool()}
		s.TLS.ClientCAs.AddCert(ca.Cert)
		s.StartTLS()
		t.Cleanup(s.Close)
		return s
	}
	up := remotetest.New(remotetest.Options{})
	image := up.AddImage("a/b", "1")
	bucket := serve(tls.RequestClientCert, func(w http.ResponseWriter, r *http.Request) {
		if len(r.TLS.PeerCertificates) > 0 {
			t.Error("the target of a redirect got the certificate")
		}
		up.ServeHTTP(w, r)
	})
	tokens := serve(tls.RequireAndVerifyClientCert, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"token":"t"}`) })
	registry := serve(tls.RequireAndVerifyClientCert, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer t" {
			w.Header().Set("Www-Authenticate", `Bearer realm="`+tokens.URL+`/token"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		http.Redirect(w, r, bucket.URL+r.URL.Path, http.StatusTemporaryRedirect)
	})
	intermediate := trusttest.New(t, "intermediate", ca)
	certificate, key := issue(intermediate)
	foreign, foreignKey := issue(trusttest.New(t, "foreign", nil))
	r, serverCA := newLoopbackRemotes(t), string(encodeCertificates(registry.Certificate()))
	for name, c := range map[string]struct{ certificate, key, want string }{
		"two files":             {certificate, key, image.Digest.String()},
		"one file from Windows": {"\ufeff" + strings.ReplaceAll(key+certificate, "\n", "\r\n"), "", image.Digest.String()},
		"issuer first":          {string(encodeCertificates(intermediate.Cert)) + certificate, key, image.Digest.String()},
		"none":                  {"", "", "requires a client certificate"},
		"foreign":               {foreign, foreignKey, "may not accept the client certificate"},
	} {
		row, err := r.Prepare(t.Context(), &metav1.Remote{Name: "hub"}, &adminv1.RemoteSettings{Url: &registry.URL, Ca: &serverCA, ClientCertificate: &c.certificate, ClientKey: &c.key})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if strings.Contains(row.String(), "PRIVATE KEY") {
			t.Errorf("%s: the key is stored in plain text", name)
		}
		got := r.Check(t.Context(), row, "a/b:1")
		// In TLS 1.3, the server's alert races with the reset of the connection, so the hint is not always there.
		if reset := c.want != image.Digest.String() && got.GetProblem() != "" && !strings.Contains(got.GetProblem(), "remote error"); !reset && !strings.Contains(got.GetDigest()+got.GetProblem(), c.want) {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

func TestInvalidClientCertificatesAreExplained(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		ca := trusttest.New(w.t, "clients", nil)
		certificate, key := issue(ca)
		_, otherKey := issue(ca)
		w.must(w.set("hub", certificateSettings(certificate, key)))
		legacy := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-256-CBC,00"}, Bytes: []byte("key")})
		for _, c := range [][2]string{
			{certificateSettings(certificate, otherKey), "does not belong"},
			{certificateSettings(certificate, strings.ReplaceAll(key, "PRIVATE", "ENCRYPTED PRIVATE")), "passphrase"},
			{certificateSettings(certificate, string(legacy)), "passphrase"},
			{certificateSettings(certificate, key[:100]), "key is truncated"},
			{certificateSettings(certificate[:100], key), "certificate is truncated"},
			{certificateSettings(certificate, ""), "found no private key"},
			{certificateSettings(certificate, "/etc/pontoon/tls.key"), "give the PEM key"},
			{certificateSettings(key, certificate), "expected a PEM certificate"},
			{certificateSettings("", key), "requires a client certificate"},
			{certificateSettings(issue(ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) })), "expired at"},
			{strings.Replace(certificateSettings(certificate, key), "https", "http", 1), "requires an https://"},
			{`url: "https://other.test"`, "is not reused"},
		} {
			err := w.set("hub", c[0])
			if meta.KindOf(err) != metav1.Kind_KIND_INVALID || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), strings.Split(key, "\n")[2]) {
				t.Errorf("got %v, want %s", err, c[1])
			}
		}
		row := w.row("hub")
		if row.Url = "https://other.test"; w.nodes[0].Problem(row) == "" {
			t.Error("the key can be decrypted for another URL")
		}
		w.must(w.set("hub", `url: "https://other.test" client_certificate: ""`))
		if c := w.row("hub").GetClientCertificate(); c != nil {
			t.Errorf("after its removal: %v", c)
		}
	})
}

func TestClientKeySurvivesRotationAndExpiryIsReported(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		certificate, key := issue(trusttest.New(w.t, "clients", nil))
		w.must(w.set("hub", certificateSettings(certificate, key)))
		w.must(w.set("both", certificateSettings(certificate, key)+`user: "ada" password: "x"`))
		want := func(when, text string, count int) {
			t.Helper()
			if got := w.nodes[1].Warnings(); len(got) != count || strings.Count(fmt.Sprint(got), text) != count {
				t.Errorf("%s: got %q, want %d with %q", when, got, count, text)
			}
		}
		next := trust.GenerateSecret()
		w.keys.Reload([]string{next})
		want("without the old secret", "encrypted with another cluster secret", 2)
		if _, err := w.nodes[1].Client(w.t.Context(), "hub"); !errors.Is(err, remote.ErrDenied) || w.nodes[1].Figures().Locked != 2 {
			t.Errorf("without the old secret: %v", err)
		}
		w.keys.Reload([]string{next, w.secret})
		w.must(w.nodes[0].reseal(w.t.Context()))
		w.keys.Reload([]string{next})
		want("after the rotation", "upload it again", 0)
		if plain, err := w.nodes[1].clientKey(w.row("hub")); !bytes.Equal(plain, []byte(key)) {
			t.Errorf("the key changed: %v", err)
		}
		time.Sleep(70 * 24 * time.Hour)
		want("20 days before the expiry", " expires at ", 2)
		time.Sleep(21 * 24 * time.Hour)
		want("after the expiry", " expired at ", 2)
		if locked := w.nodes[1].Figures().Locked; locked != 0 {
			t.Errorf("%d remotes count as locked", locked)
		}
	})
}

func TestECRSettings(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		const url, role = `url: "111122223333.dkr.ecr.eu-west-1.amazonaws.com" `, "arn:aws:iam::111122223333:role/pull"
		w.must(w.set("a/r", hub))
		for _, c := range [][2]string{
			{`ecr: true aws_region: "eu-west-1"`, "also requires the URL"},
			{`url: "other.test" ecr: true`, "give the AWS region"},
			{url + `ecr: true user: "ada" password: "x"`, "cannot be used with"},
			{`aws_role: "` + role + `"`, "requires an ECR login"},
			{url + `ecr: true aws_role: "` + role + `" aws_external_id: "id"`, "[ eu-west-1 " + role + " id]"},
			{strings.Replace(url, "eu-west-1", "us-east-2", 1), "[ us-east-2 " + role + " id]"},
			{`ecr: true`, "[ us-east-2 " + role + " id]"},
			{`aws_role: ""`, "[ us-east-2  ]"},
			{`user: "ada" password: "x"`, "[ada   ]"},
		} {
			err := w.set("a/r", c[0])
			row := w.row("a/r")
			got := fmt.Sprint(err, []string{row.GetUser(), row.GetEcr().GetRegion(), row.GetEcr().GetRole(), row.GetEcr().GetExternalId()})
			if !strings.Contains(got, c[1]) || (len(row.GetSealed()) == 0) != (row.GetEcr() != nil) {
				t.Errorf("%s: got %s, want %s", c[0], got, c[1])
			}
		}
	})
}

// Package ecr tests the protocol and the renewal. This test covers their use by a stored remote.
func TestECRTokenOutlastsUpdateAndFailureIsReported(t *testing.T) {
	var calls atomic.Int32
	aws := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) > 1 {
			http.Error(w, `{"__type":"AccessDeniedException","message":"not authorized"}`, http.StatusBadRequest)
			return
		}
		fmt.Fprintf(w, `{"authorizationData":[{"authorizationToken":%q,"expiresAt":%d}]}`,
			base64.StdEncoding.EncodeToString([]byte("AWS:"+password)), time.Now().Add(12*time.Hour).Unix())
	}))
	defer aws.Close()
	absent := filepath.Join(t.TempDir(), "absent")
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "AKIAFAKE", "AWS_SECRET_ACCESS_KEY": "fake-secret", "AWS_PROFILE": "",
		"AWS_CONFIG_FILE": absent, "AWS_SHARED_CREDENTIALS_FILE": absent, "AWS_ENDPOINT_URL_ECR": aws.URL, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false",
	} {
		t.Setenv(name, value)
	}
	registry := httptest.NewServer(remotetest.New(remotetest.Options{User: "AWS", Password: password}))
	defer registry.Close()
	r := newLoopbackRemotes(t)
	defer r.Close()
	row := &metav1.Remote{Name: "aws"}
	for i, s := range []*adminv1.RemoteSettings{
		{Url: &registry.URL, Ecr: new(true), AwsRegion: new("eu-west-1")}, {BytesPerSecond: new(int64(1 << 20))}, {AwsRegion: new("us-east-2")},
	} {
		var err error
		if row, err = r.Prepare(t.Context(), row, s); err != nil {
			t.Fatal(err)
		}
		row.Changed = &metav1.Stamp{Index: uint64(i + 1)}
		c, _, err := r.cachedOrNew(row)
		if err == nil {
			err = c.Ping(t.Context())
		}
		if got := fmt.Sprint(err, r.Problem(row)); i < 2 && got != "<nil>" || i == 2 && strings.Count(got, "AccessDeniedException: not authorized") != 2 {
			t.Errorf("%v: got %s", s, got)
		}
	}
}

func TestUpdateKeepsTokensAndBudget(t *testing.T) {
	withHarness(t, remotetest.Options{Tokens: true}, func(w *harness) {
		w.must(w.set("hub", hub))
		w.burst(nil)
		w.must(w.set("hub", `shared: true bytes_per_second: 4096`))
		w.burst(nil)
		w.wantLogins(1, "after an update")
		w.upstream.Fail("HEAD", "", 1, remotetest.Limit(time.Minute))
		w.lookup(1, "hub")
		w.must(w.set("hub", `password: "`+password+`"`))
		w.burst(remote.ErrLimited)
		w.must(w.set("hub", `url: "http://other.test" password: "`+password+`"`))
		w.burst(nil)

		slow := w.nodes[1].accountOf(w.row("hub"))
		slow.Reserve(w.t.Context(), remote.Cost{Bytes: 1 << 20, Limits: remote.Limits{BytesPerSecond: 4096}})
		if turn := slow.Reserve(w.t.Context(), remote.Cost{Bytes: 1, Limits: remote.Limits{BytesPerSecond: 1 << 30}}); turn.Wait != 0 {
			t.Errorf("after the limit was raised: wait %v", turn.Wait)
		}
	})
}

func TestIssuersAreRecordedUntilTheSecretChanges(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		admins := &metav1.Rule{Name: "admins", Who: []string{"user:ann", "user:ben", "user:cat", "user:dan"}, Role: "admin", Repositories: []string{"**"}}
		apply := &metav1.ApplyPolicy{Sections: []string{"rules"}, Policy: &metav1.Policy{Rules: []*metav1.Rule{admins}}}
		_, err := w.Propose(w.t.Context(), &metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: apply}})
		w.must(err)
		ca := trusttest.New(w.t, "clients", nil)
		first, second := certificateSettings(issue(ca)), certificateSettings(issue(ca))
		for _, step := range []struct{ user, settings, want string }{
			{"ann", first + `user: "u" password: "one"`, "[ann ann]"},
			{"ben", `bytes_per_second: 1000000`, "[ann ann]"},
			{"ben", first + `user: "v" password: "one"`, "[ann ben ann ben]"},
			{"cat", `password: "two"`, "[cat ann ben]"},
			{"dan", second, "[cat dan]"},
			{"ann", `user: "" password: "" client_certificate: ""`, "[]"},
		} {
			w.actor = &metav1.Actor{Name: "user:" + step.user, Subject: "user:" + step.user, Method: "htpasswd"}
			w.must(w.set("hub", step.settings))
			var got []string
			for _, change := range meta.RemoteIssuers(w.row("hub")) {
				got = append(got, strings.TrimPrefix(change.GetActor(), "user:"))
			}
			if fmt.Sprint(got) != step.want {
				t.Errorf("after %.40q by %s: got %v, want %s", step.settings, step.user, got, step.want)
			}
		}
	})
}

func TestRemoteWithARevokedSecretDoesNotConnect(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		newKey := func() string { return certificateSettings(issue(trusttest.New(w.t, "clients", nil))) }
		for _, secrets := range [][2]string{{newKey(), newKey()}, {`user: "u" password: "one"`, `password: "two"`}} {
			settings, replacement := secrets[0], secrets[1]
			w.must(w.set("hub", settings))
			valid := w.row("hub")
			row := meta.RevokeRemoteLogin(valid, func(*metav1.Stamp) bool { return true })
			put := &metav1.PutRemote{Remote: row, Revision: row.GetChanged().GetIndex()}
			_, err := w.Propose(w.t.Context(), &metav1.Command{Kind: &metav1.Command_PutRemote{PutRemote: put}})
			w.must(err)
			wantRevoked := func(when string) {
				w.must(w.set("hub", settings)) // as the next apply does
				_, err := w.nodes[1].Client(w.t.Context(), "hub")
				if !errors.Is(err, remote.ErrDenied) || !strings.Contains(err.Error(), "was revoked") {
					t.Errorf("%.20s, %s: got %v", settings, when, err)
				}
			}
			if _, err := w.nodes[2].clientOf(w.t.Context(), valid); !errors.Is(err, remote.ErrDenied) {
				t.Errorf("%.20s, as restored from a backup: got %v", settings, err)
			}
			wantRevoked("after the revocation")
			w.must(w.set("hub", replacement))
			wantRevoked("after a replacement")

			url := fmt.Sprintf("url: %q", w.row("hub").GetUrl())
			remove := &metav1.Command_RemoveRemote{RemoveRemote: &metav1.RemoveRemote{Name: "hub"}}
			_, err = w.Propose(w.t.Context(), &metav1.Command{Kind: remove})
			w.must(err)
			next := trust.GenerateSecret()
			w.keys.Reload([]string{next, w.secret})
			w.must(w.nodes[0].reseal(w.t.Context()))
			w.keys.Reload([]string{next})
			w.secret = next
			w.must(w.set("hub", url))
			wantRevoked("after a deletion and a rotation")

			w.must(w.set("hub", replacement))
			_, err = w.nodes[1].Client(w.t.Context(), "hub")
			w.must(err)
			w.must(w.set("hub", `client_certificate: ""`))
		}
	})
}
