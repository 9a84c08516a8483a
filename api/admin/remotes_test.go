package admin

import (
	"context"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fakeRemotes is a Remotes that makes no connections.
type fakeRemotes struct{}

func (fakeRemotes) Prepare(_ context.Context, was *metav1.Remote, s *adminv1.RemoteSettings) (*metav1.Remote, error) {
	return &metav1.Remote{Name: was.GetName(), Url: s.GetUrl(), User: s.GetUser(), Shared: s.GetShared()}, nil
}

func (fakeRemotes) Check(context.Context, *metav1.Remote, string) *adminv1.CheckRemoteResponse {
	return &adminv1.CheckRemoteResponse{}
}

func (fakeRemotes) Problem(*metav1.Remote) string { return "" }
func (fakeRemotes) Advice(*meta.View) []string    { return nil }

func TestAProjectSeesItsOwnRemotesAndTheAddressesOfSharedOnes(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "AddRemote", "{'name':'hub','settings':{'url':'https://hub.test','user':'hidden','shared':true}}", "'name':'hub'")
	f.want("root", "AddRemote", "{'name':'hidden'}", "'name':'hidden'")
	f.want("root", "AddRemote", "{'name':'hidden/r'}", "'name':'hidden/r'")
	f.want("lead", "AddRemote", "{'name':'r'}", "permission_denied", "PROJECT/r")
	f.want("lead", "AddRemote", "{'name':'pay/r','settings':{'user':'ann'}}", "'name':'pay/r'")
	got := f.call("lead", "ListRemotes", "")
	if strings.Contains(got, "hidden") || !strings.Contains(got, "hub.test") || !strings.Contains(got, "ann") {
		t.Errorf("got %s", got)
	}
	for _, method := range []string{"ChangeRemote", "CheckRemote", "RemoveRemote"} {
		if exists, absent := f.call("lead", method, "{'name':'hidden/r'}"), f.call("lead", method, "{'name':'hidden/x'}"); exists != absent {
			t.Errorf("%s tells which is there: %s, and %s", method, exists, absent)
		}
	}
}
