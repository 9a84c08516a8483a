package e2e

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	agentRules = `
robots: [{name: agent}, {name: ci}]
rules: [{name: team, who: ["user:ann", "robot:ci"], role: developer, repositories: [team/**]}]
`
	agentCacheFlag = "--cache-size=16MiB"
	swarmService   = "/pontoon.agent.v1.SwarmService/"
)

// agentSite is a node with logins, and three agents. The user ann may pull from it, and eve may not.
type agentSite struct {
	t       *testing.T
	node    *harness.Node
	client  *harness.Client // follows no redirects
	robot   harness.Account // may enroll agents
	agents  []*harness.Agent
	layer   []byte // of the tag v1
	blobURL string // path of that layer
}

// TestAgentsShareLayersOnlyWithPermission verifies that agents share layers, and that neither they nor the node send a layer
// without the registry's authorization.
func TestAgentsShareLayersOnlyWithPermission(t *testing.T) {
	t.Parallel()
	s := newAgentSite(t)
	s.layer = s.shareLayer("v1", 5*harness.MiB)
	s.blobURL = "/v2/" + harness.TeamRepo + "/blobs/" + harness.DigestOf(s.layer)
	s.checkNoRedirectWithoutPermission()
	s.checkTickets()
	s.checkPeers()
	s.checkEnrollment()
	s.checkPullsAreRecorded()

	s.shareLayer("larger-than-the-cache", 40*harness.MiB)
	for _, a := range s.agents {
		if used := a.MustStatus().CacheBytes; used > 16*harness.MiB {
			t.Errorf("%s has cached %d bytes despite %s", a.Name, used, agentCacheFlag)
		}
	}
}

func newAgentSite(t *testing.T) *agentSite {
	c := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{
		InitialNodes: 1, NoBalancer: true, ExtraYAML: harness.AgentsConfig + "audit: {pulls: all}\n",
	}, "ann", "eve")
	c.MustApplyRules(agentRules)
	s := &agentSite{t: t, node: c.Nodes[0], client: clientWithoutRedirects(c.Nodes[0].URL()), robot: c.Nodes[0].RotateRobot("agent")}
	for i := range 3 {
		s.agents = append(s.agents, s.startAgent(fmt.Sprint("host", i+1), s.node.URL()))
	}
	for _, a := range s.agents {
		a.WaitEnrolled()
	}
	return s
}

func clientWithoutRedirects(base string) *harness.Client {
	client := harness.NewClient(base)
	client.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return client
}

func (s *agentSite) startAgent(name, registry string) *harness.Agent {
	return harness.StartAgent(s.t, harness.AgentOptions{
		Name: name, LogDir: s.node.LogDir, Registry: registry, Secret: s.robot.Password, Flags: []string{agentCacheFlag},
	})
}

// shareLayer pushes an image and pulls it on all hosts at once. It verifies that the agents served the layer, and that the node
// sent it less than twice.
func (s *agentSite) shareLayer(tag string, size int64) (layer []byte) {
	t, ann := s.t, harness.User("ann")
	layer = harness.RandomBytes(tag, size)
	_, err := harness.PushLayers(t.Context(), s.client.WithAuth(ann.BasicAuth()), harness.TeamRepo, tag, "", layer)
	harness.Must(t, err)
	before := s.bytesSent()
	var group sync.WaitGroup
	for _, a := range s.agents {
		group.Go(func() {
			r := harness.Runtime{Registry: s.node.URL(), Account: ann, Agent: a.Header()}
			if err := r.Pull(t.Context(), harness.TeamRepo, tag); err != nil || r.Fallbacks+r.Resumes > 0 {
				t.Errorf("pull %s on %s: %d fallbacks and %d resumes: %v", tag, a.Name, r.Fallbacks, r.Resumes, err)
			}
		})
	}
	group.Wait()
	if copies := (s.bytesSent() - before) / float64(size); copies >= 2 {
		t.Errorf("the node sent %.2f copies of %s to %d hosts", copies, tag, len(s.agents))
	}
	return layer
}

func (s *agentSite) bytesSent() float64 {
	sent, err := s.node.MetricWith("pontoon_blob_bytes_total", `direction="sent"`)
	harness.Must(s.t, err)
	return sent
}

// get verifies the status of a GET. The body must have bytes of the layer if the status is 200, and none otherwise.
func (s *agentSite) get(what string, client *harness.Client, path string, header http.Header, status int) harness.Response {
	s.t.Helper()
	res, err := client.Do(s.t.Context(), http.MethodGet, path, header, nil)
	harness.Must(s.t, err)
	if hasBytes := bytes.Contains(res.Body, s.layer[:16]); res.Status != status || hasBytes != (status == http.StatusOK) {
		s.t.Errorf("%s: got status %d, expected %d; bytes of the layer: %v: %.100q", what, res.Status, status, hasBytes, res.Body)
	}
	return res
}

// ticket returns the ticket that a registry gives to ann for the agent with the given ID.
func (s *agentSite) ticket(registry *harness.Client, id string) string {
	s.t.Helper()
	header := http.Header{harness.AgentHeader: {id + "@" + s.agents[0].Addr}, "Authorization": {harness.User("ann").BasicAuth()}}
	location, err := url.Parse(s.get("a redirect", registry, s.blobURL, header, http.StatusTemporaryRedirect).Header.Get("Location"))
	harness.Must(s.t, err)
	return location.Query().Get("token")
}

func (s *agentSite) checkNoRedirectWithoutPermission() {
	for _, account := range []harness.Account{{}, harness.User("eve"), s.robot} {
		r := harness.Runtime{Registry: s.node.URL(), Account: account, Agent: s.agents[0].Header()}
		if err := r.Pull(s.t.Context(), harness.TeamRepo, "v1"); !errors.As(err, new(*harness.StatusError)) || r.Received.Load() > 0 {
			s.t.Errorf("the pull of %q got %d bytes: %v", account.Name, r.Received.Load(), err)
		}
		header := http.Header{harness.AgentHeader: {s.agents[0].Header()}, "Authorization": {account.BasicAuth()}}
		res, err := s.client.Do(s.t.Context(), http.MethodGet, s.blobURL, header, nil)
		if err != nil || res.Status != http.StatusUnauthorized && res.Status != http.StatusForbidden || res.Header.Get("Location") != "" {
			s.t.Errorf("the blob request of %q: got status %d and the location %q: %v", account.Name, res.Status, res.Header.Get("Location"), err)
		}
	}
}

// checkTickets verifies that an agent that has the layer serves it only for a valid ticket.
func (s *agentSite) checkTickets() {
	holder := s.agents[0]
	local, valid := harness.NewClient("http://"+holder.Addr), s.ticket(s.client, holder.ID)
	s.get("a valid ticket", local, "/layer?token="+valid, nil, http.StatusOK)
	if holder.MustStatus().BytesFromCache == 0 {
		s.t.Errorf("%s has not served the layer from its cache", holder.Name)
	}
	altered := []byte(valid)
	if at := len(altered) - 10; altered[at] == 'A' {
		altered[at] = 'B'
	} else {
		altered[at] = 'A'
	}
	for what, ticket := range map[string]string{
		"no ticket": "", "an altered ticket": string(altered),
		"another agent's ticket": s.ticket(s.client, s.agents[1].ID), "another cluster's ticket": s.ticket(s.foreignRegistry(), holder.ID),
	} {
		s.get(what, local, "/layer?token="+ticket, nil, http.StatusForbidden)
	}

	late := s.startAgent("late", s.registryWithClockAhead(2*time.Minute))
	late.WaitEnrolled()
	res := s.get("an expired ticket", harness.NewClient("http://"+late.Addr), "/layer?token="+s.ticket(s.client, late.ID), nil, http.StatusForbidden)
	if !bytes.Contains(res.Body, []byte("the ticket expired")) {
		s.t.Errorf("an expired ticket was rejected with %.100q", res.Body)
	}
}

// foreignRegistry returns a client of another cluster that has the same layer.
func (s *agentSite) foreignRegistry() *harness.Client {
	c := harness.NewAuthCluster(s.t, harness.NewDirectory(s.t), harness.Options{
		InitialNodes: 1, NoBalancer: true, ExtraYAML: harness.AgentsConfig,
		BeforeStart: func(c *harness.Cluster) {
			harness.ReplaceFile(s.t, c.SecretFile, fmt.Sprintf("%x\n", harness.RandomBytes("another cluster", 32)))
		},
	}, "ann")
	client := clientWithoutRedirects(c.Nodes[0].URL())
	harness.Must(s.t, client.WithAuth(harness.User("ann").BasicAuth()).PushBlob(s.t.Context(), harness.TeamRepo, s.layer))
	return client
}

// registryWithClockAhead returns the URL of a proxy that advances the time in EnrollResponse. Agents take their time from that
// field, so tickets expire without a wait.
func (s *agentSite) registryWithClockAhead(offset time.Duration) string {
	const nowField = 3
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.node.Addr})
	proxy.ModifyResponse = func(res *http.Response) error {
		if res.Request.URL.Path != swarmService+"Enroll" || res.StatusCode != http.StatusOK {
			return nil
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		body = protowire.AppendVarint(protowire.AppendTag(body, nowField, protowire.VarintType), uint64(time.Now().Add(offset).Unix())) // the last value applies
		res.Body = io.NopCloser(bytes.NewReader(body))
		res.Header.Del("Content-Length")
		return err
	}
	server := httptest.NewServer(proxy)
	s.t.Cleanup(server.Close)
	return server.URL
}

// swarmResponse has the fields of EnrollResponse and AnnounceResponse that the test uses.
type swarmResponse struct{ Credential, Pass string }

// call calls a method of SwarmService, and verifies the status of the response.
func (s *agentSite) call(method, authorization, request string, status int) (decoded swarmResponse) {
	s.t.Helper()
	header := http.Header{"Content-Type": {"application/json"}, "Authorization": {authorization}}
	res, err := s.client.Expect(s.t.Context(), status, http.MethodPost, swarmService+method, header, []byte(request))
	harness.Must(s.t, err)
	harness.Must(s.t, json.Unmarshal(res.Body, &decoded))
	return decoded
}

func enrollRequest(id string) string {
	return fmt.Sprintf(`{"agent": {"id": %q, "name": "test", "address": "127.0.0.1:9"}}`, id)
}

// checkPeers enrolls a key of the test, and verifies that peers and the node send it chunks only after a client has got a ticket
// for it.
func (s *agentSite) checkPeers() {
	public, key, _ := ed25519.GenerateKey(nil) // never fails
	id, stripe := harness.AgentID(public), harness.StripePath+"?first=0"
	credential := s.call("Enroll", s.robot.BasicAuth(), enrollRequest(id), http.StatusOK).Credential
	announcement := func(ticket string) string { // with "next", the tracker responds without waiting for other agents
		return fmt.Sprintf(`{"ticket": %q, "progress": {"stripes": [{"next": 2}, {"next": 3}]}}`, ticket)
	}
	for what, ticket := range map[string]string{"no ticket": "", "another agent's ticket": s.ticket(s.client, s.agents[0].ID)} {
		s.call("Announce", "Bearer "+credential, announcement(ticket), http.StatusForbidden)
		s.get("the node, with "+what, s.client, stripe, http.Header{"Authorization": {"Bearer " + credential}, "Pontoon-Ticket": {ticket}}, http.StatusForbidden)
	}
	s.get("the registry, with an agent's credential", s.client, s.blobURL, http.Header{"Authorization": {"Bearer " + credential}}, http.StatusUnauthorized)

	ticket := s.ticket(s.client, id)
	pass := s.call("Announce", "Bearer "+credential, announcement(ticket), http.StatusOK).Pass
	_, otherKey, _ := ed25519.GenerateKey(nil) // never fails
	for _, a := range s.agents {
		ask := func(what string, key ed25519.PrivateKey, token string, status int) {
			peer := harness.NewClient("https://" + a.PeerAddr)
			peer.HTTP.Transport = &http.Transport{TLSClientConfig: harness.PeerTLS(s.t, key), DisableKeepAlives: true}
			s.get("a peer, with "+what, peer.WithAuth("Bearer "+token), stripe, nil, status)
		}
		ask("a valid pass", key, pass, http.StatusOK)
		ask("no pass", key, "", http.StatusForbidden)
		ask("a credential", key, credential, http.StatusForbidden)
		ask("a ticket", key, ticket, http.StatusForbidden)
		ask("another agent's pass", otherKey, pass, http.StatusForbidden)
	}
}

// checkEnrollment verifies that only the subjects in agents.enroll can enroll, whatever they may pull.
func (s *agentSite) checkEnrollment() {
	request := enrollRequest(strings.Repeat("0", 32))
	s.call("Enroll", "", request, http.StatusUnauthorized)
	s.call("Enroll", s.node.RotateRobot("ci").BasicAuth(), request, http.StatusForbidden)
	s.call("Enroll", harness.User("ann").BasicAuth(), request, http.StatusForbidden)
}

// checkPullsAreRecorded verifies that the pulls through agents are in the audit log and have set the last-pull time.
func (s *agentSite) checkPullsAreRecorded() {
	harness.Eventually(s.t, harness.SettleTimeout, "the pulls to be in the audit log", func() error {
		for action, digest := range map[string]string{"manifest.pull": "", "blob.pull": harness.DigestOf(s.layer)} {
			out, err := s.node.Audit("--action", action, "--repository", harness.TeamRepo, "-o", "json")
			pulls := 0
			for line := range strings.Lines(string(out)) {
				if strings.Contains(line, `"user:ann"`) && strings.Contains(line, digest) {
					pulls++
				}
			}
			if err != nil || pulls < len(s.agents) {
				return errors.Join(fmt.Errorf("ann has %d entries for %s: %s", pulls, action, out), err)
			}
		}
		return nil
	})
	s.node.WaitForOutput(`"lastPulled": "20`, "manifest", "show", harness.TeamRepo+":v1", "-o", "json")
}
