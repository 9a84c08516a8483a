package chaos

import (
	"context"
	"html"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

var offeredPull = regexp.MustCompile(`data-copy="(\w+ (?:images )?pull [^"]*)"`)

// TestPullCommandsOfTheConsoleRun gives each command that the page of an image offers to its program, against a registry without
// TLS: crane, podman and oras, and with -long docker, containerd and helm. Only where a program keeps its state is added.
func TestPullCommandsOfTheConsoleRun(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	n := newDeployment(t, newDirectory(t), options{bare: true, first: 1, drain: "0s", extra: "console: {enabled: true}\n"}).nodes[0]
	crane, oras := newProgram(t, "crane"), newProgram(t, "oras")
	programs := map[string]func(context.Context, ...string) (string, error){"crane": crane.run, "oras": oras.run, "podman": newPodman(t, n.addr).podman}
	run := func(words ...string) string {
		t.Helper()
		out, err := programs[words[0]](ctx, words[1:]...)
		must(t, err)
		return out
	}
	// pulls runs the commands of a page, and expects those of the tools. The file, if one is named, must come of it.
	pulls := func(repository, reference, tools, file string) {
		t.Helper()
		page, err := get(n.url()+"/ui/image?repository="+repository+"&reference="+reference, time.Minute)
		must(t, err)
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
		must(t, os.Remove(file))
	}

	if *long {
		s := newDaemons(t)
		programs["docker"], programs["ctr"] = newDocker(t, s, n.addr).docker, newCtr(t, s, n.addr).(ctr).ctr
	}
	must(t, newSkopeo(t, n.addr).push(ctx, freshImage(t, "console", 2, 1<<10), "shop/app:v1"))
	for _, reference := range []string{"v1", run("crane", "digest", "--insecure", n.addr+"/shop/app:v1")} {
		pulls("shop/app", reference, "docker podman crane ctr", filepath.Join(crane.home, "app.tar"))
	}

	weights := filepath.Join(oras.home, "weights.bin")
	must(t, os.WriteFile(weights, []byte("weights"), 0o644))
	run("oras", "push", "--plain-http", "--artifact-type", "application/x-model", n.addr+"/shop/model:v1", "weights.bin")
	must(t, os.Remove(weights))
	pulls("shop/model", "v1", "oras", weights)

	if !*long {
		return
	}
	helm := newProgram(t, "helm")
	programs["helm"] = helm.run
	run("helm", "create", "web")
	run("helm", "package", "web", "--version", "1.2.0+7", "--destination", "packed")
	run("helm", "push", "--plain-http", "packed/web-1.2.0+7.tgz", "oci://"+n.addr+"/shop")
	pulls("shop/web", "1.2.0_7", "helm", filepath.Join(helm.home, "web-1.2.0+7.tgz"))
	run("crane", "tag", "--insecure", n.addr+"/shop/web:1.2.0_7", "stable")
	digest := run("crane", "digest", "--insecure", n.addr+"/shop/web:stable")
	pulls("shop/web", "stable", "helm", filepath.Join(helm.home, "web@"+strings.Replace(digest, ":", "-", 1)+".tgz"))
}
