package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// siteStatus is the output of `pontoon status -o json`.
type siteStatus struct {
	requested time.Time

	Node struct {
		Checks []struct{ Detail string }
	}
	Cluster struct{ ID string }
	Store   struct{ Problem string }
	Advice  []string
	Jobs    []struct {
		Name     string
		Problems []struct{ Message, Advice string }
	}
	Protection struct {
		Losses     []lossClaim
		LostImages []string
	}
}

// lossClaim is what the status says about one kind of loss.
type lossClaim struct {
	Kind, AtRisk, Detail, Advice string
	Survivable                   bool
}

// status returns the status of a random node. If that node does not respond, the result has the error as its only advice.
func (r *pairRun) status() siteStatus {
	n := r.active.nodes[time.Now().UnixMilli()%int64(len(r.active.nodes))]
	status := siteStatus{requested: time.Now()}
	if !isRunning(n) {
		status.Advice = []string{harness.Tail(n.LogFile(), 2)}
		return status
	}
	if requestStatus(n, &status) == nil {
		return status
	}
	out, _ := runCLI(n, "status -o json") // The command also fails if the node is only not ready.
	_, object, _ := strings.Cut(out, "{")
	if err := json.NewDecoder(strings.NewReader("{" + object)).Decode(&status); err != nil {
		status.Advice = []string{out}
	}
	return status
}

// requestStatus sends the request of `pontoon status` to the node's socket, which is much cheaper than starting that command.
func requestStatus(n *harness.Node, status *siteStatus) error {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(n.LogDir, n.Name, "pontoon.sock"))
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}, Timeout: trialTime}
	res, err := client.Post("http://localhost/pontoon.admin.v1.StatusService/GetStatus", "application/json", strings.NewReader("{}"))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("request the status: %s", res.Status)
	}
	return json.NewDecoder(res.Body).Decode(status)
}

func (s siteStatus) claim(kind string) lossClaim {
	for _, claim := range s.Protection.Losses {
		if claim.Kind == kind {
			return claim
		}
	}
	return lossClaim{Kind: kind, Detail: "the status does not list this loss"}
}

// problems returns each problem together with its advice.
func (s siteStatus) problems() (all []string) {
	for _, check := range s.Node.Checks {
		if check.Detail != "" {
			all = append(all, check.Detail)
		}
	}
	if s.Store.Problem != "" {
		all = append(all, s.Store.Problem)
	}
	for _, job := range s.Jobs {
		for _, p := range job.Problems {
			all = append(all, fmt.Sprintf("job %s: %s: %s", job.Name, p.Message, p.Advice))
		}
	}
	return append(slices.Compact(all), s.unsurvivable()...)
}

func (s siteStatus) unsurvivable() (all []string) {
	for _, kind := range lossKinds {
		if claim := s.claim(kind); !claim.Survivable {
			all = append(all, fmt.Sprintf("loss of %s: %s: %s", kind, claim.Detail, claim.Advice))
		}
	}
	return all
}
