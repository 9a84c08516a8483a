package cli

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	goflag "flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"golang.org/x/crypto/bcrypt"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

var (
	largeSizes    = goflag.String("large.projects", "100 1000", "sizes of BenchmarkLargeRegistry, in projects")
	largePrepared = goflag.String("large.prepared", "", "folder in which BenchmarkLargeRegistry keeps its generated data")
	largeOnly     = goflag.String("large.only", "", "regular expression that selects the rows of BenchmarkLargeRegistry")
)

const (
	// largeTarget is the longest acceptable median time of a request, and largeRounds the number of its samples.
	largeTarget, largeRounds = 300 * time.Millisecond, 3
	// firstResults is the part of a stream or download that is timed, in bytes.
	firstResults = 16 << 10
	// preparedLifetime limits the reuse of generated data, because a node repeats scans that are a day old.
	preparedLifetime = 20 * time.Hour
)

// BenchmarkLargeRegistry times every console page, every listing of the admin API and logins on a complete node, as a
// registry-wide admin and as the admin of shop (make bench-large). It fails if a request misses largeTarget, or if a page or
// listing has no successful request. A row is marked if its CPU time has grown faster than its response since the previous size.
func BenchmarkLargeRegistry(b *testing.B) {
	var previous map[string]largeSample
	var results []largeResult
	for size := range strings.FieldsSeq(*largeSizes) {
		projects, err := strconv.Atoi(size)
		if err != nil || projects < 2 {
			b.Fatalf("-large.projects: got %q, expected a number above 1", size)
		}
		b.Run(size, func(b *testing.B) {
			l := startLargeRegistry(b, projects)
			l.previous, previous = previous, l.samples
			l.timeRequests()
			l.timeLogins()
			results = append(results, largeResult{projects, l.samples})
		})
	}
	printLargeSummary(results)
}

type largeRegistry struct {
	*tenantRegistry
	shop              *tenant
	previous, samples map[string]largeSample
}

type largeSample struct {
	// wall is the median. cpu is the minimum, because it includes the client and the node's background jobs.
	wall, slowest, cpu time.Duration
	bytes              int
}

func startLargeRegistry(b *testing.B, projects int) *largeRegistry {
	l := &largeRegistry{shop: &tenant{project: "shop", marker: "till", admin: shopAdmin, extra: "library/base"}, samples: map[string]largeSample{}}
	var auditDir string
	l.tenantRegistry = newTenantRegistryWith(b, func(dir, settings string) *testNode {
		settings += "projects: {personal: true}\n"
		settings += "gc: {schedule: never}\nscrub: {enabled: 'false'}\nbackup: {verify: {enabled: false}}\n" // the layers have no files
		logPhase(b, "prepare the data", func() { prepareLargeData(b, dir, settings, projects) })
		auditDir = largeAuditDir(b, filepath.Join(dir, "data"))
		return startNode(b, dir, settings)
	})
	fmt.Printf("%8s %8s %8s %8s\n", "wall ms", "slowest", "CPU ms", "bytes")
	browser := l.logIn(clusterAdmin)
	for _, path := range []string{"/ui/security?q=" + rareCVE, "/ui/security?project=shop", "/ui/security"} {
		l.measure("admin, after a restart, "+path, func(int) (int, int) { return l.fetch(browser, clusterAdmin, path) })
	}
	logPhase(b, "build the indexes and the security overview", func() {
		isIndexed := func() bool {
			return !strings.Contains(l.do(clusterAdmin, "SearchPackages", "{'name':'absent'}"), `"indexing"`)
		}
		isIndexed() // a request ends the throttling of the job
		l.await("the security overview", func() bool {
			_, code := l.call(clusterAdmin, "ExportSecurityOverview", "{'ranking':'projects'}")
			return code != "unavailable"
		})
		l.await("the package index", isIndexed)
		l.await("the index of the audit log", func() bool {
			segments, _ := filepath.Glob(filepath.Join(auditDir, "*.gz")) // the patterns are valid
			indexes, _ := filepath.Glob(filepath.Join(auditDir, "index", "*.index"))
			return len(segments) > 0 && len(indexes) >= len(segments)
		})
	})
	if *largePrepared != "" { // as on a restarted node, the next run finds the indexes of the audit log
		l.keepAuditIndexes(auditDir, largeAuditDir(b, preparedDir(projects)))
	}
	logPhase(b, "add the users and the settings of shop", func() {
		hash, err := bcrypt.GenerateFromPassword([]byte(tenantPassword), bcrypt.MinCost)
		l.must(err)
		var users []byte
		for i := range projects * largeUsers {
			users = fmt.Appendf(users, "%s:%s\n", largeUser(i), hash)
		}
		l.do(clusterAdmin, "ImportUsers", "{'htpasswd':'"+base64.StdEncoding.EncodeToString(users)+"'}")
		l.fill(l.shop)
		l.do(clusterAdmin, "SetQuota", "{'project':'shop','quota':{'tags':100000}}")
		l.pushSBOM("shop/listed")
		isolation{tenantRegistry: l.tenantRegistry}.rename("shop/old", "shop/arrived")
	})
	return l
}

const largeSBOM = `{"bomFormat":"CycloneDX","specVersion":"1.5","components":[{"type":"library","name":"openssl","version":"3"}]}`

func (l *largeRegistry) pushSBOM(repository string) {
	image, d := l.push(l.shop, repository, "v1", ""), digest.FromString(largeSBOM)
	l.v2(shopAdmin, http.MethodPost, repository+"/blobs/uploads/?digest="+d.String(), largeSBOM)
	blob := fmt.Sprintf(`{"mediaType":"application/vnd.cyclonedx+json","digest":%q,"size":%d}`, d, len(largeSBOM))
	tag := strings.Replace(image, ":", "-", 1) + ".sbom"
	l.v2(shopAdmin, http.MethodPut, repository+"/manifests/"+tag, `{"schemaVersion":2,"config":`+blob+`,"layers":[`+blob+`]}`)
}

func preparedDir(projects int) string {
	return filepath.Join(*largePrepared, fmt.Sprint("projects-", projects))
}

// keepAuditIndexes copies the indexes of the segments that the directory to has.
func (l *largeRegistry) keepAuditIndexes(from, to string) {
	l.must(os.MkdirAll(filepath.Join(to, "index"), 0o750))
	segments, err := filepath.Glob(filepath.Join(to, "*.gz"))
	l.must(err)
	for _, segment := range segments {
		name := filepath.Join("index", filepath.Base(to)+"@"+filepath.Base(segment)+".index")
		content, err := os.ReadFile(filepath.Join(from, name))
		l.must(err)
		l.must(os.WriteFile(filepath.Join(to, name), content, 0o600))
	}
}

// prepareLargeData creates the node's data directory, or copies that of an earlier run.
func prepareLargeData(b *testing.B, dir, settings string, projects int) {
	must := (&largeGenerator{b: b}).must
	copyAll := func(from, to string) { must(exec.CommandContext(b.Context(), "cp", "-a", from, to).Run()) }
	data, kept := filepath.Join(dir, "data"), preparedDir(projects)
	if info, err := os.Stat(kept); *largePrepared != "" && err == nil && time.Since(info.ModTime()) < preparedLifetime {
		copyAll(kept, data)
		return
	}
	file := filepath.Join(dir, "fill.yml")
	must(os.WriteFile(file, []byte(settings), 0o600))
	c, err := config.Load(file, config.ThisHost())
	must(err)
	generateLargeRegistry(b, c.Config, projects)
	generateLargeAuditLog(b, largeAuditDir(b, data), projects)
	debug.FreeOSMemory()
	if *largePrepared != "" {
		must(cmp.Or(os.MkdirAll(*largePrepared, 0o700), os.RemoveAll(kept), os.RemoveAll(kept+".new")))
		copyAll(data, kept+".new")
		must(os.Rename(kept+".new", kept))
	}
}

func (l *largeRegistry) await(name string, isComplete func() bool) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for end := time.Now().Add(time.Hour); !isComplete(); <-tick.C {
		if time.Now().After(end) {
			l.t.Fatalf("%s is incomplete after an hour", name)
		}
	}
}

func timeOf(t testing.TB, do func()) (wall, cpu time.Duration) {
	used := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			t.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	began, before := time.Now(), used()
	do()
	return time.Since(began), used() - before
}

func logPhase(t testing.TB, name string, do func()) {
	wall, cpu := timeOf(t, do)
	fmt.Printf("%s: %.0f s, with %.0f s of CPU\n", name, wall.Seconds(), cpu.Seconds())
}

// measure prints the times of a request, and reports whether its status is 200. Rejections and redirects are timed too.
func (l *largeRegistry) measure(name string, request func(round int) (status, bytes int)) bool {
	if !regexp.MustCompile(*largeOnly).MatchString(name) {
		return true
	}
	rounds := largeRounds
	if isCSVExport(name) {
		rounds = 1
	}
	walls, cpus := make([]time.Duration, rounds), make([]time.Duration, rounds)
	var status, bytes int
	for i := range rounds {
		walls[i], cpus[i] = timeOf(l.t, func() { status, bytes = request(i) })
	}
	slices.Sort(walls)
	s, notes := largeSample{walls[rounds/2], walls[rounds-1], slices.Min(cpus), bytes}, ""
	l.samples[name] = s
	if status != http.StatusOK {
		notes = fmt.Sprintf(" (status %d)", status)
	}
	if p, known := l.previous[name]; known && s.cpu > largeTarget/10 {
		growth := float64(s.cpu) / float64(p.cpu)
		if growth > 3*float64(1+s.bytes)/float64(1+p.bytes) {
			notes += fmt.Sprintf(" GROWS %.0f times", growth)
		}
	}
	isSlow := s.wall > largeTarget && !isCSVExport(name)
	if isSlow || status >= http.StatusInternalServerError {
		notes += " FAILS"
		l.t.Fail()
	}
	fmt.Printf("%8.1f %8.1f %8.1f %8d %s%s\n", s.wall.Seconds()*1000, s.slowest.Seconds()*1000, s.cpu.Seconds()*1000, s.bytes, name, notes)
	return status == http.StatusOK
}

// largeVisitors make the requests that start with their prefix. The first two are in the htpasswd file, and have no account pages.
var largeVisitors = []struct{ role, user, prefix string }{
	{"admin", clusterAdmin, ""}, {"member", shopAdmin, ""}, {"local user", largeUser(largeUsers), "/ui/account"},
}

func (l *largeRegistry) timeRequests() {
	var tokens struct{ Tokens []struct{ ID string } }
	l.must(json.Unmarshal([]byte(l.do(shopAdmin, "ListTokens", "")), &tokens))
	requests, missing := l.requests()
	placeholders := strings.NewReplacer("$token", tokens.Tokens[0].ID, "$sbom", digest.FromString(largeSBOM).String())
	for _, v := range largeVisitors {
		browser := l.logIn(v.user)
		for _, request := range slices.Sorted(maps.Keys(requests)) {
			if !strings.HasPrefix(request, v.prefix) {
				continue
			}
			expanded := placeholders.Replace(l.expand(l.shop, request))
			isJob := v.user == clusterAdmin && slices.Contains(wholeRegistryJobs, request)
			if isJob || l.measure(v.role+" "+request, func(int) (int, int) { return l.fetch(browser, v.user, expanded) }) {
				delete(missing, requests[request])
			}
		}
	}
	if len(missing) > 0 {
		l.t.Errorf("add a successful request to largeRequests for %q", slices.Sorted(maps.Keys(missing)))
	}
}

// fetch sends a request in the syntax of largeRequests. It abandons a stream or download after its first results.
func (l *largeRegistry) fetch(browser *http.Client, user, request string) (status, bytes int) {
	method, path, contentType, body, isStream := http.MethodGet, request, "", "", false
	if name, message, isCall := strings.Cut(request, " "); isCall {
		method, isStream = http.MethodPost, l.methods[name].IsStreamingServer()
		path, contentType, body = l.encodeCall(name, message)
	}
	req, err := http.NewRequestWithContext(l.t.Context(), method, l.url+path, strings.NewReader(body))
	l.must(err)
	req.Header.Set("Content-Type", contentType)
	if !strings.HasPrefix(path, "/ui/") {
		req.SetBasicAuth(user, tenantPassword)
	}
	res, err := browser.Do(req)
	l.must(err)
	defer func() { _ = res.Body.Close() }()
	var from io.Reader = res.Body
	if isStream || res.Header.Get("Content-Disposition") != "" {
		from = io.LimitReader(from, firstResults)
	}
	content, err := io.ReadAll(from)
	l.must(err)
	if isStream && strings.Contains(string(content), `{"error":{`) { // a stream always has the status 200
		return http.StatusBadRequest, len(content)
	}
	return res.StatusCode, len(content)
}

// logIn returns a client with a console session. The client follows no redirects.
func (l *largeRegistry) logIn(user string) *http.Client {
	jar, err := cookiejar.New(nil)
	l.must(err)
	browser := &http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	status, body := l.send(browser, anonymousUser, http.MethodPost, "/ui/login", "application/x-www-form-urlencoded", "password="+tenantPassword+"&user="+user)
	if status != http.StatusSeeOther {
		l.t.Fatalf("login of %s: %d %s", user, status, body)
	}
	return browser
}

func (l *largeRegistry) timeLogins() {
	logins := func(name string, user func(n int) string) {
		l.measure(name+" console login", func(round int) (int, int) {
			l.logIn(user(round))
			l.do(user(round), "GetProject", "{'project':'"+user(round)+"'}") // the login has created the personal project
			return http.StatusOK, 0
		})
		if !l.measure(name+" registry login", func(round int) (int, int) {
			return l.fetch(http.DefaultClient, user(largeRounds+round), auth.TokenPath)
		}) {
			l.t.Errorf("the registry login of the %s failed", name)
		}
	}
	for _, v := range largeVisitors {
		logins(v.role, func(int) string { return v.user })
	}
	logins("new user", largeUser)
}
