package perf

import (
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMeasureImportedLogins imports 5,000 robots in 1,000 projects from Harbor. All robots then log in at the same moment, from one
// address, at one follower with a cold cache. Meanwhile, a user with a hash of 600,000 rounds logs in there every second.
func TestMeasureImportedLogins(t *testing.T) {
	if !selected(t) {
		return
	}
	const robotsPerProject = 5
	robots, users := robotsPerProject*max(1, int(*benchScale*1000)), max(1, int(*benchScale*30))
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{DrainDelay: "0s", NoBalancer: true}, "ann")
	_, followers := g.Roles()
	node, dir, secret := followers[0], t.TempDir(), rand.Text()
	robot := func(i int) string { return fmt.Sprintf("team%d+ci%d", i/robotsPerProject, i%robotsPerProject) }

	// The accounts share a secret, which saves the node no work: its cache is keyed by name.
	robotHash, userHash := harborColumns(t, secret, 4096), harborColumns(t, secret, 600_000)
	var rows, projects, objects []string
	for i := range robots {
		name := strings.Replace(robot(i), "+", "/", 1)
		projects = append(projects, "{name: "+filepath.Dir(name)+"}")
		objects = append(objects, "{name: "+name+", role: viewer}")
		rows = append(rows, fmt.Sprintf(`{"kind":"robot","name":%q,"subject":"robot:%s",%s}`, robot(i), name, robotHash))
	}
	for i := range users {
		rows = append(rows, fmt.Sprintf(`{"kind":"password","name":"u%d","subject":"user:u%[1]d","passwordVersion":"pbkdf2_sha256",%s}`, i, userHash))
	}
	harness.ReplaceFile(t, filepath.Join(dir, "robots.yml"),
		fmt.Sprintf("projects: [%s]\nrobots: [%s]\n", strings.Join(slices.Compact(projects), ",\n  "), strings.Join(objects, ",\n  ")))
	socket := filepath.Join(g.DataDir, node.Name, "pontoon.sock")
	began := time.Now()
	node.MustCLI("apply", "-f", dir, "--yes")
	t.Logf("apply of %d robots: %v", robots, time.Since(began))
	for _, run := range []string{"import", "repeated import"} {
		began = time.Now()
		callCredentialService(t, socket, "ImportCredentials", `{"credentials":[`+strings.Join(rows, ",")+"]}")
		t.Logf("%s: %v", run, time.Since(began))
	}

	client, load, cpu := harness.NewClientFrom("127.0.0.3", node.URL()), &loginLoad{honest: true}, node.CPUTime()
	logIn := func(name string, since time.Time) time.Duration {
		_ = load.logIn(t.Context(), client.WithAuth(harness.Account{Name: name, Password: secret}.BasicAuth())) // load counts the status
		return time.Since(since)
	}
	robotTimes, userTimes := make([]time.Duration, robots), make([]time.Duration, users)
	var logins sync.WaitGroup
	began = time.Now()
	for i := range robots {
		logins.Go(func() { robotTimes[i] = logIn("robot$"+robot(i), began) })
	}
	paced(time.Second, time.Duration(users)*time.Second, func(i int) { userTimes[i] = logIn(fmt.Sprint("u", i), time.Now()) })
	logins.Wait()
	t.Logf("%d robots: %v (target: 1 minute); slowest of %d users: %v; CPU of the node: %v",
		robots, slices.Max(robotTimes), users, slices.Max(userTimes), node.CPUTime()-cpu)
	if load.statuses[http.StatusOK] != robots+users {
		t.Fatalf("not all logins succeeded: statuses %v", load.statuses)
	}
	harness.Eventually(t, time.Minute, "all uses to be recorded", func() error {
		if list := callCredentialService(t, socket, "ListImportedCredentials", `{"pageSize":1}`); strings.Contains(list, "unused") {
			return fmt.Errorf("got %s", list)
		}
		return nil
	})
}

// harborColumns returns the JSON fields of a secret that is hashed as in Harbor.
func harborColumns(t *testing.T, secret string, rounds int) string {
	salt := rand.Text()
	key, err := pbkdf2.Key(sha256.New, secret, []byte(salt), rounds, 16)
	harness.Must(t, err)
	return fmt.Sprintf(`"hash":"%x","salt":%q`, key, salt)
}

func callCredentialService(t *testing.T, socket, method, request string) string {
	client := harness.NewClient("http://socket/pontoon.admin.v1.CredentialService/")
	client.HTTP.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	res, err := client.Do(t.Context(), http.MethodPost, method, http.Header{"Content-Type": {"application/json"}}, strings.NewReader(request))
	harness.Must(t, err)
	if res.Status != http.StatusOK {
		t.Fatalf("%s: %d %s", method, res.Status, res.Body)
	}
	return string(res.Body)
}
