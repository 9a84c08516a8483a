package e2e

import (
	"bufio"
	"encoding/json"
	"strings"
	"sync"
	"time"
)

// push is an acknowledged push. at is when the test learned of it.
type push struct {
	tag string
	at  time.Time
}

const password = `kubectl get secret pontoon-users -o jsonpath='{.data.password}' | base64 -d`

// client returns a client of the Service with the current password and CA.
func (k *cluster) client() client {
	k.t.Helper()
	const service = "pontoon.pontoon.svc:5000"
	return client{Host: service, Address: service, Password: k.run(password), CA: k.run("kubectl exec pontoon-0 -- pontoon cluster ca")}
}

// script returns the command that runs a task of the client in its pod.
func (k *cluster) script(c client, task string) string {
	c.Task = task
	config, err := json.Marshal(c)
	k.must(err)
	return "kubectl -n e2e exec -i deployment/client -- env E2E_CLIENT=" + quote(string(config)) + " client"
}

// underLoad pushes and pulls before and while do runs, and returns the failures.
func (k *cluster) underLoad(c client, do func()) (failures []string) {
	k.t.Helper()
	cmd := k.command(k.t.Context(), k.script(c, "load")+" 2>&1")
	stdin, err := cmd.StdinPipe()
	k.must(err)
	stdout, err := cmd.StdoutPipe()
	k.must(err)
	k.must(cmd.Start())
	lines := bufio.NewScanner(stdout)
	record := func() {
		if tag, ok := strings.CutPrefix(lines.Text(), "ok "); ok {
			k.tags = append(k.tags, push{tag, time.Now()})
		} else {
			failures = append(failures, lines.Text())
		}
	}
	for n := 0; n < 20 && lines.Scan(); n++ {
		record()
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines.Scan() {
			record()
		}
	})
	defer func() {
		_ = stdin.Close() // Wait reports a client that has already exited
		reading.Wait()
		if err := cmd.Wait(); err != nil {
			failures = append(failures, err.Error())
		}
	}()
	do()
	return // the deferred function completes the result
}

// withoutFailures fails the test if a request fails while do runs.
func (k *cluster) withoutFailures(operation string, do func()) {
	k.t.Helper()
	begun, before := time.Now(), len(k.tags)
	if failures := k.underLoad(k.client(), do); len(failures) > 0 {
		k.t.Errorf("%s: %d failures:\n%s", operation, len(failures), strings.Join(failures[:min(len(failures), 10)], "\n"))
	}
	k.t.Logf("%s: %d images pushed and pulled in %v", operation, len(k.tags)-before, time.Since(begun).Round(time.Second))
}

// pushSome pushes and pulls a few images.
func (k *cluster) pushSome() {
	k.t.Helper()
	k.withoutFailures("push", func() {})
}

// verify pulls every acknowledged push.
func (k *cluster) verify() {
	k.t.Helper()
	if len(k.tags) == 0 {
		k.t.Fatal("nothing was pushed")
	}
	var tags strings.Builder
	for _, p := range k.tags {
		tags.WriteString(p.tag + "\n")
	}
	k.pipe(strings.NewReader(tags.String()), k.script(k.client(), "verify"))
}
