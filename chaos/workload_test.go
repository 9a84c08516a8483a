package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// workload is the set of all clients of TestChaos. No client is sticky: three of four requests go through HAProxy, and the
// others directly to a random node. Every request is in the history, and a retry is a new request.
type workload struct {
	testbed *testbed
	history *check.History
	// judgement holds the results of the models so far. It belongs to the checking goroutine, and afterwards to the test.
	judgement *check.Judgement
	rules     []check.Finding // likewise, the results of the invariants on the history
	policies  policyLog
	mirror    *harness.Client // reads the mirror's target
	findings
}

// requestTimeout is the clients' timeout. It is longer than the registry's own documented waits.
const requestTimeout = 12 * time.Second

// findings collects violations that are detected during the run.
type findings struct {
	mu     sync.Mutex // guards the fields below
	first  []check.Violation
	count  int
	judged map[string]int // by invariant: how often it was checked
}

// maxViolations limits the number of violations that are kept.
const maxViolations = 100

// violation records a violation.
func (f *findings) violation(rule, format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count++; f.count <= maxViolations {
		f.first = append(f.first, check.Violation{Rule: rule, Where: "at " + time.Now().Format("15:04:05.000"), Text: fmt.Sprintf(format, args...)})
	}
}

// countCheck records that an invariant was checked, whatever the result.
func (f *findings) countCheck(rule string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.judged == nil {
		f.judged = map[string]int{}
	}
	f.judged[rule]++
}

// ruleTexts describes the invariants that the package check does not know.
var ruleTexts = map[string]string{
	"I15": "the replica restores each moment that it reported as complete",
	"I21": "two regions have each layer of an acknowledged push",
	"I22": "no region loses its copy of a needed layer",
	"I23": "after each fault, every region has one voter again",
}

// observed returns how often each invariant was checked. Their violations are returned by violations.
func (f *findings) observed() (all []check.Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for rule, n := range f.judged {
		all = append(all, check.Finding{Rule: rule, Text: ruleTexts[rule], Judged: n})
	}
	return all
}

// violations returns the recorded violations.
func (f *findings) violations() []check.Violation {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]check.Violation(nil), f.first...)
}

// workloadClient is one client of the workload.
type workloadClient struct {
	workload *workload
	id       int
	rng      *rand.Rand
	client   *http.Client
}

// newClient returns the client with the id. The ids cycle through all combinations of reused or new connections, registry
// tokens or Basic authentication, and a robot or a user.
func (c *workload) newClient(id int) *workloadClient {
	keepAlive, tokens, account := id%2 == 0, id/2%2 == 1, []harness.Account{c.testbed.robot, pushUser}[id/4%2]
	client := c.testbed.httpClient(account, tokens, keepAlive)
	return &workloadClient{workload: c, id: id, rng: rand.New(rand.NewPCG(uint64(id), 5)), client: client}
}

// pause waits between two operations of a client or a poller.
func pause(ctx context.Context, d time.Duration) { harness.Sleep(ctx, d*time.Duration(*chaosPauses)) }

// close closes the client's connections.
func (v *workloadClient) close() { v.client.CloseIdleConnections() }

const balancerEndpoint = "balancer"

// pickEndpoint chooses the target of the next request.
func (v *workloadClient) pickEndpoint() (name, addr string) {
	if endpoints := v.workload.testbed.endpoints(); !*chaosBalanced && v.rng.IntN(4) == 0 && len(endpoints) > 0 {
		d := endpoints[v.rng.IntN(len(endpoints))]
		return d.name, d.addr
	}
	return balancerEndpoint, v.workload.testbed.cluster.BalancerAddr
}

// request is the HTTP request of an operation.
type request struct {
	method, path string
	header       http.Header
	body         []byte
	node         string // the target node; empty: any endpoint
	// output extracts the operation's result from a successful response.
	output func(harness.Response) string
}

// do sends a request, records it in the history, and returns the response and the completed operation.
func (v *workloadClient) do(ctx context.Context, o check.Operation, r request) (harness.Response, check.Operation) {
	addr := ""
	if o.Node, addr = v.pickEndpoint(); r.node != "" {
		o.Node = r.node
		d, ok := v.workload.testbed.endpointOf(r.node)
		if !ok {
			return harness.Response{}, o
		}
		addr = d.addr
	}
	return v.send(ctx, addr, o, r)
}

// send is do for a given address. It is safe for concurrent use.
func (v *workloadClient) send(ctx context.Context, addr string, o check.Operation, r request) (harness.Response, check.Operation) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	o.Client, o.Call = v.id, v.workload.history.Now()
	a, err := exchange(ctx, v.client, "https://"+addr, r)
	o.Return = v.workload.history.Now()
	o.Status, o.Outcome = a.Status, check.Judge(o.Kind, a.Status, err)
	if err != nil {
		o.Error = err.Error()
	} else if a.Status >= 400 {
		o.Error = string(a.Body)
	}
	if a.Header != nil {
		o.Request = a.Header.Get("X-Request-Id")
		o.Revision, _ = strconv.ParseUint(a.Header.Get("Pontoon-Revision"), 10, 64) // 0 if absent
		o.Stale = slices.ContainsFunc(a.Header.Values("Warning"), func(text string) bool { return strings.Contains(text, "Stale") })
	}
	switch {
	case o.Outcome == check.Done && r.output != nil:
		o.Output = r.output(a)
	case o.Status == http.StatusPreconditionFailed:
		o.Output = currentDigest(a.Body)
	}
	v.workload.record(o)
	return a, o
}

// currentDigest returns the tag's current digest from the body of a failed precondition.
func currentDigest(body []byte) string {
	var refusal struct {
		Errors []struct {
			Detail struct {
				Current string `json:"current"`
			} `json:"detail"`
		} `json:"errors"`
	}
	if json.Unmarshal(body, &refusal) != nil || len(refusal.Errors) == 0 {
		return ""
	}
	return refusal.Errors[0].Detail.Current
}

// exchange sends a request and reads the whole response.
func exchange(ctx context.Context, client *http.Client, base string, r request) (harness.Response, error) {
	var body io.Reader
	if r.body != nil {
		body = bytes.NewReader(r.body)
	}
	request, err := http.NewRequestWithContext(ctx, r.method, base+r.path, body)
	if err != nil {
		return harness.Response{}, err
	}
	for key, values := range r.header {
		request.Header[key] = values
	}
	response, err := client.Do(request)
	if err != nil {
		return harness.Response{}, err
	}
	defer response.Body.Close()
	a := harness.Response{Status: response.StatusCode, Header: response.Header}
	if a.Body, err = io.ReadAll(response.Body); err != nil {
		return a, fmt.Errorf("read answer: %w", err)
	}
	return a, nil
}

// adminClient returns an HTTP client for a node's admin socket, which speaks the Connect protocol.
func adminClient(socket string) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", socket)
		},
	}}
}

// manifestOutput returns a function that extracts the digest from a manifest response, and checks that it matches the
// content (I3).
func (v *workloadClient) manifestOutput(what string, asked string, head bool) func(harness.Response) string {
	return func(a harness.Response) string {
		if a.Status != http.StatusOK {
			return ""
		}
		said := a.Header.Get("Docker-Content-Digest")
		got := said
		if !head {
			got = harness.DigestOf(a.Body)
		}
		if got == "" || got != said || asked != "" && got != asked {
			v.workload.violation("I3", "%s: the bytes have digest %s, the answer says %q, asked was %q", what, got, said, asked)
		}
		return got
	}
}

// digestHeader returns the digest in the response to a push.
func digestHeader(a harness.Response) string { return a.Header.Get("Docker-Content-Digest") }

// retryUntilCertain retries with exponential backoff until the outcome is certain or ctx is done.
func (v *workloadClient) retryUntilCertain(ctx context.Context, once func() (certain bool)) bool {
	for wait := 100 * time.Millisecond; ctx.Err() == nil; wait = min(2*wait, 2*time.Second) {
		if once() {
			return true
		}
		harness.Sleep(ctx, wait)
	}
	return false
}

// acceptManifests is the Accept header of manifest requests.
var acceptManifests = http.Header{"Accept": {harness.MediaManifest, harness.MediaIndex}}
