package kube

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"testing"

	core "k8s.io/api/core/v1"
)

// onVolume holds the chart values for storing layers on a shared volume.
const onVolume = "storage=filesystem"

// onS3 starts an S3 server and returns the chart values for its bucket "layers". It also has the bucket "replica".
func (k *kubernetes) onS3() string {
	c := k.net.container("s3")
	c.fromMachine()
	data := k.t.TempDir()
	write(k.t, data+"/layers/unrelated", "", 0o644)
	must(k.t, os.Mkdir(data+"/replica", 0o755))
	c.mount(data, "/data", false)
	c.start("versitygw", "--port", ":7070", "--access", "ann", "--secret", "a-secret-key", "--quiet", "--keep-alive", "posix", "/data")
	eventually(k.t, "the S3 server", func() error {
		conn, err := net.Dial("tcp", c.addr+":7070")
		if err == nil {
			conn.Close()
		}
		return err
	})
	return "s3.bucket=layers,s3.region=us-east-1,s3.forcepathstyle=true,s3.regionEndpoint=http://" + c.addr + ":7070," +
		"secrets.s3.accessKey=ann,secrets.s3.secretKey=a-secret-key"
}

// install installs the chart and pushes a first image, using the password and CA that the chart's notes refer to.
func (k *kubernetes) install(values string) *client {
	k.upgrade(values + ",configData.log.accesslog.disabled=true")
	k.settled()
	c := &client{t: k.t, net: k.net, url: "https://pontoon" + domain + ":5000", password: secretOf(k.t, k.api.release(), "users", "password")}
	c.trust(k.pontoon("cluster", "ca"))
	k.until("a push", c.push)
	return c
}

func secretOf(t *testing.T, r release, name, key string) string {
	t.Helper()
	return string(named[*core.Secret](t, r, "pontoon-"+name).Data[key])
}

// pontoon runs a command in the pod with the lowest ordinal, like `kubectl exec`.
func (k *kubernetes) pontoon(args ...string) string {
	k.t.Helper()
	out, err := k.pods[slices.Min(slices.Collect(maps.Keys(k.pods)))].exec(append([]string{entrypoint}, args...)...)
	must(k.t, err)
	return out
}

type membership struct {
	Cluster struct{ Voters, FailureTolerance int }
	Members []struct{ ID, Name string }
}

func (k *kubernetes) members() (m membership) {
	must(k.t, json.Unmarshal([]byte(k.pontoon("cluster", "members", "-o", "json")), &m))
	return m
}

// settled waits until the members are exactly the pods and have the maximum failure tolerance for their number. It
// returns the member IDs by ordinal.
func (k *kubernetes) settled() (ids []string) {
	k.t.Helper()
	k.rolledOut()
	k.until("the pods to be the members", func() error {
		m, n := k.members(), len(k.pods)
		ids = make([]string, n)
		for _, member := range m.Members {
			for i, p := range k.pods {
				if p.name == member.Name {
					ids[i] = member.ID
				}
			}
		}
		return unless(len(m.Members) == n && !slices.Contains(ids, "") && m.Cluster.FailureTolerance == (n-1)/2, "%+v", m)
	})
	return ids
}

// undisturbed returns a check that the current node processes are still running and ready.
func (k *kubernetes) undisturbed() func() error {
	before := map[*pod]*process{}
	for _, p := range k.pods {
		before[p] = p.main
	}
	return func() error {
		for p, node := range before {
			if node.ended() || p.ready.IsZero() {
				return fmt.Errorf("%s was restarted, or is not ready", p.name)
			}
		}
		return nil
	}
}

// trusting waits until every node has the given number of secrets, signs with a secret other than former, and has no
// connections that use another secret. It returns the ID of the signing secret.
func (k *kubernetes) trusting(secrets int, former string) (signs string) {
	k.t.Helper()
	k.until("the next safe step of the rotation", func() error {
		var report struct {
			Nodes []struct {
				Secrets []struct {
					ID          string
					Connections int
				}
			}
		}
		said := k.pontoon("cluster", "trust", "-o", "json")
		must(k.t, json.Unmarshal([]byte(said), &report))
		for _, n := range report.Nodes {
			if len(n.Secrets) != secrets || n.Secrets[0].ID == former || secrets > 1 && n.Secrets[1].Connections > 0 {
				return fmt.Errorf("%s", said)
			}
			signs = n.Secrets[0].ID
		}
		return unless(len(report.Nodes) == len(k.pods), "%s", said)
	})
	return signs
}
