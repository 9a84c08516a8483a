package server

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pontoon-registry/pontoon/api/auth"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	benchUsers    = 10_000
	benchPassword = "gravel umbrella tuesday"
)

// BenchmarkPasswordPulls compares manifest pulls with Basic authentication on nodes with 10,000 users. The nodes take turns.
// Each sampled user pulls once with a cold login cache, and then repeatedly with a warm cache.
//
//test:bench
func BenchmarkPasswordPulls(b *testing.B) {
	const sampled = 100
	names := []string{"local", "bcrypt10", "bcrypt5"} // 5 is the default cost of htpasswd -B
	phases, pulls := []string{"cold", "warm"}, []int{1, 200}
	var wall, cpu [2][3]time.Duration
	for b.Loop() {
		nodes := []*registry{localUsersNode(b), htpasswdNode(b, 10), htpasswdNode(b, 5)}
		for _, node := range nodes {
			pushAsUser(b, node)
		}
		for user := 1; user < benchUsers; user += benchUsers / sampled {
			for phase := range phases {
				for i, node := range nodes {
					began, used := time.Now(), processCPU()
					for range pulls[phase] {
						sendAsUser(b, node, user, http.MethodGet, "manifests/latest", "")
					}
					wall[phase][i] += time.Since(began)
					cpu[phase][i] += processCPU() - used
				}
			}
		}
	}
	for phase, name := range phases {
		for i, node := range names {
			b.ReportMetric(float64(cpu[phase][i].Microseconds())/float64(b.N*sampled*pulls[phase]), name+"-"+node+"-cpu-µs")
			if i > 0 {
				b.ReportMetric(float64(wall[phase][0])/float64(wall[phase][i]), name+"-local/"+node)
			}
		}
	}
}

func processCPU() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func htpasswdNode(b *testing.B, cost int) *registry {
	hash, _ := bcrypt.GenerateFromPassword([]byte(benchPassword), cost)
	var file []byte
	for user := range benchUsers {
		file = fmt.Appendf(file, "u%d:%s\n", user, hash)
	}
	path := filepath.Join(b.TempDir(), "htpasswd")
	if err := os.WriteFile(path, file, 0o600); err != nil {
		b.Fatal(err)
	}
	return benchNode(b, "auth: {htpasswd: {path: "+path+"}}\nbootstrap: {admins: [u0]}")
}

func localUsersNode(b *testing.B) *registry {
	hash, err := auth.HashPassword("u0", benchPassword)
	if err != nil {
		b.Fatal(err)
	}
	node := benchNode(b, "auth: local\nbootstrap: {admins: [u0], passwordhash: '"+hash+"'}")
	var users []*metav1.ImportedUser
	for i := 1; i < benchUsers; i++ {
		user := &metav1.ImportedUser{Subject: fmt.Sprint("user:u", i)}
		if user.Password, err = auth.SealHash(node.secrets.trust, user.GetSubject(), hash); err != nil {
			b.Fatal(err)
		}
		users = append(users, user)
	}
	for batch := range slices.Chunk(users, 1000) {
		kind := &metav1.Command_ImportUsers{ImportUsers: &metav1.ImportUsers{Users: batch}}
		if _, err := node.ledger.Propose(b.Context(), &metav1.Command{Envelope: &metav1.Envelope{}, Kind: kind}); err != nil {
			b.Fatal(err)
		}
	}
	return node
}

func pushAsUser(b *testing.B, node *registry) {
	empty := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("{}")))
	sendAsUser(b, node, 0, http.MethodPost, "blobs/uploads/?digest="+empty, "{}")
	sendAsUser(b, node, 0, http.MethodPut, "manifests/latest",
		`{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","artifactType":"bench/read","layers":[],`+
			`"config":{"mediaType":"application/vnd.oci.empty.v1+json","size":2,"digest":"`+empty+`"}}`)
}

func sendAsUser(b *testing.B, node *registry, user int, method, path, body string) {
	r, w := httptest.NewRequest(method, "/v2/bench/reads/"+path, strings.NewReader(body)), httptest.NewRecorder()
	r.SetBasicAuth(fmt.Sprint("u", user), benchPassword)
	node.listener.server.ServeHTTP(w, r)
	if w.Code/100 != 2 {
		b.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
}
