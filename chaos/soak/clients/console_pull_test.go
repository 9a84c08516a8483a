package clients

import (
	"context"
	"html"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var offeredPull = regexp.MustCompile(`data-copy="(\w+ (?:images )?pull [^"]*)"`)

// TestConsolePullCommandsWork runs each pull command that the console shows for an image, against a registry without
// TLS. It uses crane, podman and oras, and with LONG=1 also docker, containerd and helm. It adds only the flags for each
// program's state directory.
func TestConsolePullCommandsWork(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, InitialNodes: 1, DrainDelay: "0s", ExtraYAML: "console: {enabled: true}\n"}).Nodes[0]
	crane, oras := clienttools.NewProgram(t, "crane"), clienttools.NewProgram(t, "oras")
	programs := map[string]func(context.Context, ...string) (string, error){"crane": crane.Run, "oras": oras.Run, "podman": newPodman(t, n.Addr).podman}
	run := func(words ...string) string {
		t.Helper()
		out, err := programs[words[0]](ctx, words[1:]...)
		harness.Must(t, err)
		return out
	}
	// pulls runs a page's commands, checks that they are for the expected tools, and checks that they create file.
	pulls := func(repository, reference, tools, file string) {
		t.Helper()
		page, err := harness.HTTPGet(n.URL()+"/ui/image?repository="+repository+"&reference="+reference, time.Minute)
		harness.Must(t, err)
		var offered []string
		for _, found := range offeredPull.FindAllSubmatch(page, -1) {
			words := strings.Fields(html.UnescapeString(string(found[1])))
			if offered = append(offered, words[0]); programs[words[0]] != nil {
				t.Log(strings.Join(words, " "))
				run(words...)
			}
		}
		if got := strings.Join(offered, " "); got != tools {
			t.Errorf("%s of %s has commands for %q, expected %q", reference, repository, got, tools)
		}
		harness.Must(t, os.Remove(file))
	}

	if harness.Long {
		s := clienttools.StartDaemons(t)
		programs["docker"], programs["ctr"] = clienttools.NewDocker(t, s, n.Addr).Exec, clienttools.NewCtr(t, s, n.Addr).(clienttools.Ctr).Exec
	}
	harness.Must(t, clienttools.NewSkopeo(t, n.Addr).Push(ctx, clienttools.RandomImage(t, "console", 2, 1<<10), "shop/app:v1"))
	for _, reference := range []string{"v1", run("crane", "digest", "--insecure", n.Addr+"/shop/app:v1")} {
		pulls("shop/app", reference, "docker podman crane ctr", filepath.Join(crane.Home, "app.tar"))
	}

	weights := filepath.Join(oras.Home, "weights.bin")
	harness.Must(t, os.WriteFile(weights, []byte("weights"), 0o644))
	run("oras", "push", "--plain-http", "--artifact-type", "application/x-model", n.Addr+"/shop/model:v1", "weights.bin")
	harness.Must(t, os.Remove(weights))
	pulls("shop/model", "v1", "oras", weights)

	if !harness.Long {
		return
	}
	helm := clienttools.NewProgram(t, "helm")
	programs["helm"] = helm.Run
	run("helm", "create", "web")
	run("helm", "package", "web", "--version", "1.2.0+7", "--destination", "packed")
	run("helm", "push", "--plain-http", "packed/web-1.2.0+7.tgz", "oci://"+n.Addr+"/shop")
	pulls("shop/web", "1.2.0_7", "helm", filepath.Join(helm.Home, "web-1.2.0+7.tgz"))
	run("crane", "tag", "--insecure", n.Addr+"/shop/web:1.2.0_7", "stable")
	digest := run("crane", "digest", "--insecure", n.Addr+"/shop/web:stable")
	pulls("shop/web", "stable", "helm", filepath.Join(helm.Home, "web@"+strings.Replace(digest, ":", "-", 1)+".tgz"))
}
