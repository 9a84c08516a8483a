package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const ecrRemote = `url: "https://a.test" ecr {region: "eu-west-1" role: "r"} `

// putProjectRemote replaces the remote a/r as the given actor. fields is a Remote message in text format.
func (s *storyRunner) putProjectRemote(actor, fields string) string {
	v := s.state.View()
	defer v.Close()
	command := strings.TrimSpace("put_remote " + actor)
	return s.runEntry([]string{fmt.Sprintf(`%s {remote {name: "a/r" %s} revision: %d}`, command, fields, v.remote("a/r").GetChanged().GetIndex())})
}

func TestOnlyClusterAdminControlsRemoteWithNodeCredentials(t *testing.T) {
	const lead = "as=user:lead"
	s := newStoryRunner(t)
	s.must("init version=10\nterm n=1\nrule name=lead who=user:lead role=admin repos=a/** end")
	for _, c := range [][3]string{
		{lead, ecrRemote, "only an admin of ** can let"},
		{lead, `url: "https://a.test" client_certificate {chain: "c"}`, "ok"},
		{lead, ecrRemote, "only an admin of ** can let"},
		{"", ecrRemote, "ok"},
		{lead, strings.Replace(ecrRemote, "a.test", "b.test", 1), "denied"},
		{lead, strings.Replace(ecrRemote, "https", "http", 1), "denied"},
		{lead, strings.Replace(ecrRemote, `role: "r"`, "", 1), "denied"},
		{lead, strings.Replace(ecrRemote, `"r"`, `"r" external_id: "x"`, 1), "denied"},
		{lead, strings.Replace(ecrRemote, "eu-", "us-", 1), "denied"},
		{lead, ecrRemote + `ca: "mine"`, "denied"},
		{lead, ecrRemote + `client_certificate {chain: "c"}`, "denied"},
		{lead, `url: "https://b.test"`, "denied"},
		{lead, ecrRemote + "requests_per_second: 5 bytes_per_second: 4096", "ok"},
		{lead, `url: "https://a.test"`, "ok"},
		{lead, ecrRemote, "only an admin of ** can let"},
		{"", ecrRemote, "ok"},
		{"", strings.Replace(ecrRemote, "a.test", "b.test", 1), "ok"},
	} {
		if got := s.putProjectRemote(c[0], c[1]); !strings.Contains(got, c[2]) || strings.HasPrefix(got, "ok") != (c[2] == "ok") {
			t.Errorf("%s %s: got %s, expected %s", c[0], c[1], got, c[2])
		}
	}
	s.must("remove-remote name=a/r " + lead)
}

func TestRemoteCredentialsNeedVersion10(t *testing.T) {
	for version, want := range map[int]string{9: "old", 10: "new"} {
		s := newStoryRunner(t)
		s.must(fmt.Sprintf("init version=%d\nterm n=1\n", version) + `put_remote {remote {name: "hub" client_certificate {sealed_key: "old"}}}` + "\n" +
			`reseal_remote {name: "hub" revision: 3 sealed_client_key: "new"}`)
		v := s.state.View()
		for _, row := range []*metav1.Remote{{Ecr: &metav1.RemoteECR{}}, {ClientCertificate: &metav1.RemoteCertificate{}}} {
			if err := v.CheckRemoteVersion(row); (err == nil) != (version == 10) || v.CheckRemoteVersion(&metav1.Remote{}) != nil {
				t.Errorf("version %d, %v: %v", version, row, err)
			}
		}
		v.Close()
		s.must("raise-version to=11")
		v = s.state.View()
		if sealed, err := v.Sealed(); len(sealed) != 1 || string(sealed[0]) != want {
			t.Errorf("version %d: got %q, %v, expected %s", version, sealed, err, want)
		}
		v.Close()
	}
}
