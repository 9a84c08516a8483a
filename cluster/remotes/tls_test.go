package remotes

import (
	"encoding/pem"
	"io"
	"log"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestCheckUsesCustomCAAndDiagnosesTLSErrors(t *testing.T) {
	up := remotetest.New(remotetest.Options{})
	image, secure, plain := up.AddImage("a/b", "1"), httptest.NewUnstartedServer(up), httptest.NewServer(up)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	defer plain.Close()
	r := New(Config{Log: slog.New(slog.DiscardHandler), Dialer: egress.New(egress.Config{Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("::1/128")}})})
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	for _, c := range []struct{ url, ca, want string }{
		{secure.URL, ca, image.Digest.String()},
		{secure.URL, "# saved by an editor\r\n" + strings.ReplaceAll(ca, "\n", "\r\n"), image.Digest.String()},
		{secure.URL, "", "CA certificate to the remote"},
		{plain.Listener.Addr().String(), "", "URL to " + plain.URL},
	} {
		row, err := r.Prepare(t.Context(), &metav1.Remote{Name: "hub"}, &adminv1.RemoteSettings{Url: &c.url, Ca: &c.ca})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Check(t.Context(), row, "a/b:1"); !strings.Contains(got.GetDigest()+got.GetProblem(), c.want) {
			t.Errorf("%s: got %v, want %s", c.url, got, c.want)
		}
	}
}
