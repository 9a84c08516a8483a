package api

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// meteredRegistry is a complete registry with the trash enabled and a clock that is fixed at second 1000.
type meteredRegistry struct {
	*testServer
	t       *testing.T
	ledger  *meta.Solo
	audited atomic.Pointer[auditv1.Record]
}

func startMetered(t *testing.T) *meteredRegistry {
	m := &meteredRegistry{t: t}
	m.ledger = metatest.NewSolo(t, func() int64 { return int64(1000 * time.Second) })
	settings := meta.DefaultSettings()
	settings.Trash = &metav1.Trash{Keep: int64(time.Hour)}
	m.must(m.ledger.Configure(t.Context(), settings))
	access, err := auth.New(auth.Config{Mode: auth.ModeNone})
	m.must(err)
	h, err := oci.New(oci.Config{Ledger: m.ledger, Store: mem.New(0), StoreName: "mem", Access: access, Delete: true, OnError: NoteError})
	m.must(err)
	m.testServer = start(t, h.ServeHTTP, func(c *Config) {
		c.Audit = m.audited.Store
		m.must(c.Metrics.WatchLifecycle(m.ledger))
	})
	return m
}

func (m *meteredRegistry) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *meteredRegistry) propose(c *metav1.Command) uint64 {
	res, err := m.ledger.Propose(m.t.Context(), c)
	m.must(err)
	return res.GetIndex()
}

func (m *meteredRegistry) setQuota(project string, bytes int64) {
	m.propose(&metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: &metav1.SetQuota{Project: project, Quota: &metav1.Quota{Bytes: bytes}}}})
}

// send sends a request and expects the given status. It replaces DIGEST in the path with the digest of the body, and
// returns that digest.
func (m *meteredRegistry) send(method, path, body string, status int) string {
	m.t.Helper()
	digest := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(body)))
	req, err := http.NewRequest(method, "http://"+m.registry.String()+"/v2/"+strings.Replace(path, "DIGEST", digest, 1), strings.NewReader(body))
	m.must(err)
	req.Header.Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
	if res, text := do(m.t, client(m.t, nil), req); res.StatusCode != status {
		m.t.Fatalf("%s %s: got %d %s", method, path, res.StatusCode, text)
	}
	m.waitIdle()
	return digest
}

func (m *meteredRegistry) push(repository, config string) string {
	m.send("POST", repository+"/blobs/uploads/?digest=DIGEST", config, 201)
	return m.send("PUT", repository+"/manifests/v", metatest.Image(config), 201)
}

// expectLines checks that a scrape has n lines that start with each of the texts.
func (m *meteredRegistry) expectLines(n int, texts ...string) {
	m.t.Helper()
	_, scrape := get(m.t, client(m.t, nil), "http://"+m.debug.String()+"/metrics")
	for _, text := range texts {
		if got := strings.Count(scrape, "\n"+text); got != n {
			m.t.Errorf("%d lines with %q, expected %d", got, text, n)
		}
	}
}

func TestQuotaAndTrashMetrics(t *testing.T) {
	const maxProjects = 500
	m := startMetered(t)
	m.setQuota("team", 100)
	m.send("DELETE", "team/a/manifests/"+m.push("team/a", "123"), "", 202)
	m.send("DELETE", "free/a/manifests/"+m.push("free/a", "1234"), "", 202)
	m.push("team/a", "12345")
	m.expectLines(3, "pontoon_quota_usage")
	m.setQuota(meta.EachProject, 100)
	for i := range maxProjects + 10 {
		m.setQuota(fmt.Sprint("p", i), 100)
	}
	m.expectLines(maxProjects, "pontoon_quota_limit")
	m.expectLines(0, `pontoon_quota_limit{project="*"`)
	const team = `{project="team",resource=`
	m.expectLines(1, "pontoon_trash_held_bytes 7\n", "pontoon_quota_limit"+team+`"used_bytes"} 100`,
		"pontoon_quota_usage"+team+`"used_bytes"} 5`, "pontoon_quota_usage"+team+`"held_bytes"} 3`, "pontoon_quota_usage"+team+`"tags"} 1`)
}

func TestRetentionMetrics(t *testing.T) {
	m := startMetered(t)
	m.expectLines(0, "pontoon_retention_waiting 1", "pontoon_retention_last_run")
	m.propose(&metav1.Command{Kind: &metav1.Command_SetRetention{SetRetention: &metav1.SetRetention{Policy: &metav1.RetentionPolicy{Schedule: "@daily"}}}})
	run := m.propose(&metav1.Command{Kind: &metav1.Command_BeginRun{BeginRun: &metav1.BeginRun{Repositories: "**", Scheduled: true}}})
	m.propose(&metav1.Command{Kind: &metav1.Command_EndRun{EndRun: &metav1.EndRun{Run: run, Waiting: []string{"team"}}}})
	m.expectLines(1, "pontoon_retention_waiting 1", "pontoon_retention_last_run_timestamp_seconds 1000\n")
}

func TestQuotaDenialIsAuditedAndCounted(t *testing.T) {
	m := startMetered(t)
	m.setQuota("team", 1)
	m.send("GET", "team/a/manifests/v", "", 404)
	m.send("POST", "team/a/blobs/uploads/?digest=DIGEST", "12", 403)
	if r := m.audited.Load(); r.GetAction() != "blob.push" || r.GetOutcome() != "refused" || r.GetStatus() != 403 || !strings.HasPrefix(r.GetReason(), "quota of project team") {
		t.Errorf("audited: %v", r)
	}
	m.expectLines(1, "pontoon_quota_refusals_total 1\n")
}
