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
	"github.com/pontoon-registry/pontoon/chaos/internal/audittrail"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// workload are all clients of TestChaos. None of them is sticky: each request goes through HAProxy or, one of four, straight to
// a node, whichever it is. None repeats a request but as a new one, and each request is in the history.
type workload struct {
	a       *testbed
	history *check.History
	// judgement is what the models said so far. It belongs to the one goroutine that judges, and after that to the test.
	judgement *check.Judgement
	rules     []check.Finding // the same, of the rules that are functions of a history
	findings
}

// requestTime is how long a client waits for an answer, longer than what the registry says that it waits itself.
const requestTime = 12 * time.Second

// findings are what is wrong for certain, by the rule that it breaks.
type findings struct {
	mu     sync.Mutex // guards what follows
	first  []check.Violation
	count  int
	judged map[string]int // rule → how often it was looked at
}

// mostFindings bounds those that are kept.
const mostFindings = 100

// violated notes a violation.
func (f *findings) violated(rule, format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count++; f.count <= mostFindings {
		f.first = append(f.first, check.Violation{Rule: rule, Where: "at " + time.Now().Format("15:04:05.000"), Text: fmt.Sprintf(format, args...)})
	}
}

// looked notes that a rule had something to judge, whatever came of it.
func (f *findings) looked(rule string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.judged == nil {
		f.judged = map[string]int{}
	}
	f.judged[rule]++
}

// observed are the rules that were looked at. What is broken of them is among the violations.
func (f *findings) observed() (all []check.Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for rule, n := range f.judged {
		all = append(all, check.Finding{Rule: rule, Judged: n})
	}
	return all
}

// violations are those that were noted.
func (f *findings) violations() []check.Violation {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]check.Violation(nil), f.first...)
}

// workloadClient is one client.
type workloadClient struct {
	c      *workload
	id     int
	chance *rand.Rand
	client *http.Client
}

// newClient makes the id-th client: every second one keeps its connections.
func (c *workload) newClient(id int) *workloadClient {
	return &workloadClient{c: c, id: id, chance: rand.New(rand.NewPCG(uint64(id), 5)), client: &http.Client{
		Transport:     audittrail.RecordingTransport{Transport: &http.Transport{MaxIdleConnsPerHost: 8, DisableCompression: true, DisableKeepAlives: id%2 == 1}, Recorder: c.a.asks},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// leave closes its connections.
func (v *workloadClient) leave() { v.client.CloseIdleConnections() }

const balancerEndpoint = "balancer"

// pickEndpoint chooses where the next request goes.
func (v *workloadClient) pickEndpoint() (name, addr string) {
	if doors := v.c.a.endpoints(); !*chaosBalanced && v.chance.IntN(4) == 0 && len(doors) > 0 {
		d := doors[v.chance.IntN(len(doors))]
		return d.name, d.addr
	}
	return balancerEndpoint, v.c.a.d.BalancerAddr
}

// request is what is asked beside what the history records of it.
type request struct {
	method, path string
	header       http.Header
	body         []byte
	node         string // this one and no other; empty: any door
	// output reads what the operation answered, where it is done.
	output func(harness.Response) string
}

// do makes one request, records it as the operation that it is, and answers both.
func (v *workloadClient) do(ctx context.Context, o check.Operation, r request) (harness.Response, check.Operation) {
	addr := ""
	if o.Node, addr = v.pickEndpoint(); r.node != "" {
		o.Node = r.node
		d, ok := v.c.a.endpointOf(r.node)
		if !ok {
			return harness.Response{}, o
		}
		addr = d.addr
	}
	return v.send(ctx, v.client, "http://"+addr, o, r)
}

// send makes one request of a client.
func (v *workloadClient) send(ctx context.Context, client *http.Client, base string, o check.Operation, r request) (harness.Response, check.Operation) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTime)
	defer cancel()
	o.Client, o.Call = v.id, v.c.history.Now()
	a, err := exchange(ctx, client, base, r)
	o.Return = v.c.history.Now()
	o.Status, o.Outcome = a.Status, check.Judge(o.Kind, a.Status, err)
	if err != nil {
		o.Error = err.Error()
	} else if a.Status >= 400 {
		o.Error = string(a.Body)
	}
	if a.Header != nil {
		o.Request = a.Header.Get("X-Request-Id")
		o.Revision, _ = strconv.ParseUint(a.Header.Get("Pontoon-Revision"), 10, 64) // none is 0
		o.Stale = slices.ContainsFunc(a.Header.Values("Warning"), func(text string) bool { return strings.Contains(text, "Stale") })
	}
	switch {
	case o.Outcome == check.Done && r.output != nil:
		o.Output = r.output(a)
	case o.Status == http.StatusPreconditionFailed:
		o.Output = currentIn(a.Body)
	}
	v.c.history.Add(o)
	return a, o
}

// currentIn is the digest that a tag had in place of the expected one.
func currentIn(body []byte) string {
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

// exchange sends a request and reads the answer to its end.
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

// operator makes a client of the operators' socket of a node, which speaks connect.
func operator(socket string) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", socket)
		},
	}}
}

// manifestOutput is what a pull of a manifest answered: the digest of its bytes, or nothing. It holds what the registry says
// of them against them (I3).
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
			v.c.violated("I3", "%s: the bytes have digest %s, the answer says %q, asked was %q", what, got, said, asked)
		}
		return got
	}
}

// named is the digest that the answer to a push names (I3).
func named(a harness.Response) string { return a.Header.Get("Docker-Content-Digest") }

// until repeats what is not certain, with a pause that grows, until it is or the run ends.
func (v *workloadClient) until(ctx context.Context, once func() (certain bool)) bool {
	for wait := 100 * time.Millisecond; ctx.Err() == nil; wait = min(2*wait, 2*time.Second) {
		if once() {
			return true
		}
		harness.Sleep(ctx, wait)
	}
	return false
}

// accepts is what a puller of manifests takes.
var accepts = http.Header{"Accept": {harness.MediaManifest, harness.MediaIndex}}
