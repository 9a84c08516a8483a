package gcs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// calls returns one call for each way in which the driver sends requests.
func calls(ctx context.Context, s *Store) map[string]func() error {
	return map[string]func() error{
		"check":   func() error { return s.Check(ctx) },
		"stat":    func() error { return second(s.Stat(ctx, smallKey)) },
		"read":    func() error { return second(readAll(ctx, s, smallKey)) },
		"write":   func() error { return s.PutKey(ctx, "e1/u1/a2", 1, strings.NewReader("x")) },
		"delete":  func() error { return s.Delete(ctx, "e1/u1/a3") },
		"archive": func() error { return s.Archive().Put(ctx, "pontoon-backup/a", nil) },
		"get":     func() error { return second(s.Archive().Get(ctx, "pontoon-backup/a")) },
	}
}

func TestDenialsNameThePermission(t *testing.T) {
	g := blobstest.StartGCS(t)
	all := calls(t.Context(), open(t, configFor(g)))
	for call, permission := range map[string]string{
		"check": "list", "stat": "get", "read": "get", "write": "create", "delete": "delete", "archive": "create", "get": "get",
	} {
		permission = "storage.objects." + permission
		g.Deny(permission)
		err := all[call]()
		if !Denied(err) || errors.Is(err, blobs.ErrUnavailable) || !strings.Contains(Refusal(err), permission+" (roles/storage.objectUser") {
			t.Errorf("%s without %s: %v", call, permission, err)
		}
	}
}

func TestAMissingBucketIsNotAMissingObject(t *testing.T) {
	c := configFor(blobstest.StartGCS(t))
	c.Bucket = "other"
	for name, call := range calls(t.Context(), open(t, c)) {
		if err := call(); !errors.Is(err, s3.ErrNoBucket) || errors.Is(err, blobs.ErrNotFound) || !strings.Contains(Refusal(err), "check bucket") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestErrorsOfAProxyHaveNoTokenAndLoseNoObject(t *testing.T) {
	g := blobstest.StartGCS(t)
	c := configFor(g)
	c.MaxAttempts = 1
	s := open(t, c)
	must(t, s.Check(t.Context()))
	for _, status := range []int{400, 401, 403, 404, 502} {
		g.Intercept(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.URL.Path == "/token" {
				next.ServeHTTP(w, r)
				return
			}
			w.WriteHeader(status)
			if status == http.StatusBadRequest {
				_, _ = fmt.Fprintf(w, "<Error><Code>Bad</Code><Message>%s</Message></Error>", r.Header.Get("Authorization"))
				return
			}
			_, _ = fmt.Fprintf(w, "\x1b[2J cannot forward %s", r.Header.Get("Authorization"))
		})
		for name, call := range calls(t.Context(), s) {
			err := call()
			if err == nil || errors.Is(err, blobs.ErrNotFound) || strings.Contains(err.Error(), "ya29") || strings.Contains(err.Error(), "\x1b") {
				t.Errorf("%s with status %d: %q", name, status, err)
			}
		}
	}
}

func TestTransientErrorsAreRetried(t *testing.T) {
	for _, status := range []int{408, 429, 503} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			g := blobstest.StartGCS(t)
			c := configFor(g)
			var retries atomic.Int32
			c.Repeated = func() { retries.Add(1) }
			s := open(t, c)
			putSmall(t, s)
			var fail atomic.Bool
			g.Intercept(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				if fail.Swap(false) {
					w.WriteHeader(status)
					return
				}
				next.ServeHTTP(w, r)
			})
			for _, name := range []string{"write", "archive"} {
				fail.Store(true)
				must(t, calls(t.Context(), s)[name]())
			}
			if retries.Load() != 2 {
				t.Errorf("%d retries were counted, want 2", retries.Load())
			}
		})
	}
}

func TestALostResponseIsNotAFailedCondition(t *testing.T) {
	g, ctx := blobstest.StartGCS(t), t.Context()
	s := open(t, configFor(g))
	must(t, s.Check(ctx))
	var lose atomic.Bool
	g.Intercept(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if lose.Swap(false) {
			next.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		next.ServeHTTP(w, r)
	})
	lose.Store(true)
	if _, err := s.PutIfAbsent(ctx, "marker", []byte("x")); !errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, blobs.ErrExists) {
		t.Errorf("PutIfAbsent: %v, want ErrUnavailable", err)
	}
	lose.Store(true)
	must(t, blobs.RetryArchive(s.Archive(), new(blobstest.Watch)).Put(ctx, "pontoon-backup/a", []byte("x")))
}

func TestProbeFailsOnlyWithoutAResponse(t *testing.T) {
	g := blobstest.StartGCS(t)
	s := open(t, configFor(g))
	g.Deny("storage.objects.list")
	must(t, s.Probe(t.Context()))
	if now, err := s.Clock(t.Context()); err != nil || time.Since(now).Abs() > time.Hour {
		t.Errorf("Clock = %v, %v", now, err)
	}
	g.Intercept(func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) })
	if err := s.Probe(t.Context()); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("Probe: %v", err)
	}
}

func TestOtherCausesOf403AreNotMissingPermissions(t *testing.T) {
	g := blobstest.StartGCS(t)
	s := open(t, configFor(g))
	must(t, s.Check(t.Context()))
	for _, c := range []struct{ reason, message, want string }{
		{"retentionPolicyNotMet", "The object is subject to the bucket's retention policy.", "remove the bucket's retention policy"},
		{"forbidden", "Provided scope(s) are not authorized", "access scopes"},
		{"accountDisabled", "The billing account is disabled.", "billing account"},
	} {
		g.Intercept(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"error":{"code":403,"message":"`+c.message+`","errors":[{"reason":"`+c.reason+`"}]}}`)
		})
		err := s.Delete(t.Context(), smallKey)
		if wantError(t, err, c.want); Denied(err) {
			t.Errorf("%s counts as a missing permission", c.reason)
		}
	}
}

// The codes are from https://cloud.google.com/storage/docs/json_api/v1/status-codes and
// https://cloud.google.com/storage/docs/xml-api/reference-status.
func TestStatusesWithASecondMeaning(t *testing.T) {
	t.Parallel()
	g, ctx := blobstest.StartGCS(t), t.Context()
	s := open(t, configFor(g))
	must(t, s.Check(ctx))
	respondOnce := func(parameter string, status int, body string) {
		var done atomic.Bool
		g.Intercept(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if !strings.Contains(r.URL.RawQuery, parameter) || done.Swap(true) {
				next.ServeHTTP(w, r)
				return
			}
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		})
	}
	respondOnce("", http.StatusPreconditionFailed, `{"error":{"code":412,"errors":[{"reason":"orgPolicyConstraintFailed"}]}}`)
	if _, err := s.PutIfAbsent(ctx, "marker", nil); errors.Is(err, blobs.ErrExists) || !strings.Contains(Refusal(err), "organization policy") {
		t.Errorf("a write that an organization policy forbids: %v", err)
	}
	respondOnce("", http.StatusBadRequest, "<Error><Code>TokenRefreshRequired</Code></Error>")
	putSmall(t, s)

	const key = blobs.OldFolder + "data"
	must(t, second(s.upload(ctx, key, []byte("x"), absent)))
	respondOnce("", http.StatusConflict, `{"error":{"code":409,"errors":[{"reason":"conflict"}]}}`)
	if _, err := s.upload(ctx, key, nil, absent); !errors.Is(err, blobs.ErrExists) {
		t.Errorf("a write that conflicts with another: %v", err)
	}
	respondOnce("rewriteToken", http.StatusGone, "")
	must(t, second(s.Copy(ctx, s.Old(), key, 1, blobs.Name{Epoch: "e", Upload: "u", Attempt: "a"})))
}

func TestTryNamesEachMissingPermissionAndLeavesNothing(t *testing.T) {
	g := blobstest.StartGCS(t)
	s := open(t, configFor(g))
	for _, settings := range []string{`{}`, `{"retentionPolicy":{"retentionPeriod":"60"}}`} {
		g.Configure(settings)
		for _, permission := range []string{
			"", "storage.objects.list", "storage.objects.get", "storage.objects.create", "storage.objects.delete", "storage.multipartUploads.list",
			"storage.multipartUploads.create", "storage.multipartUploads.abort", "storage.multipartUploads.listParts",
		} {
			g.Deny(permission)
			trial := s.Try(t.Context())
			var named []string
			for _, f := range trial.Failed {
				named = append(named, f.Right)
			}
			if !slices.Equal(named, strings.Fields(permission)) || trial.Left != "" || len(g.Names()) > 0 || permission == "" && len(trial.Untried) > 0 {
				t.Errorf("settings %s, without %q: %+v, leaving %q", settings, permission, trial, g.Names())
			}
		}
	}
	g.Deny()
	resp, err := s.do(t.Context(), request{method: http.MethodGet, url: g.Endpoint + "/" + g.Bucket + "?uploads"})
	if err != nil || strings.Contains(string(resp.body), "<Upload>") {
		t.Errorf("uploads remain: %s, %v", resp.body, err)
	}
}

func TestInspectReportsHarmfulSettings(t *testing.T) {
	g := blobstest.StartGCS(t)
	c := configFor(g)
	c.RootDirectory = "root"
	s := open(t, c)
	rule := func(action, condition string) string {
		return `"lifecycle":{"rule":[{"action":{"type":"` + action + `","storageClass":"COLDLINE"},"condition":{` + condition + `}}]}`
	}
	const versioned = `"versioning":{"enabled":true}`
	findings := func(replica bool) string {
		s.SetReplica(replica)
		found, err := s.Inspect(t.Context(), 24*time.Hour)
		must(t, err)
		var names []string
		for _, f := range found {
			names = append(names, f.Name+map[bool]string{true: "!"}[f.Grave])
		}
		return strings.Join(names, " ")
	}
	for _, c := range []struct{ settings, primary, replica string }{
		{`"softDeletePolicy":{"retentionDurationSeconds":"604800"}`, "", ""},
		{`"softDeletePolicy":{"retentionDurationSeconds":"2592000"}`, "softdelete", ""},
		{versioned, "versioning", ""},
		{versioned + "," + rule("Delete", `"daysSinceNoncurrentTime":7`), "", ""},
		{versioned + "," + rule("Delete", `"numNewerVersions":2`), "versioning", ""},
		{versioned + "," + rule("Delete", `"isLive":false,"matchesPrefix":["logs/"]`), "versioning", ""},
		{versioned + "," + rule("Delete", `"isLive":false,"sizeBelowBytes":"1000"`), "versioning", ""},
		{`"retentionPolicy":{"retentionPeriod":"86400"}`, "objectlock!", "objectlock!"},
		{`"defaultEventBasedHold":true`, "objectlock!", "objectlock!"},
		{rule("Delete", `"age":30`), "expiration!", "expiration!"},
		{rule("Delete", `"age":30,"matchesPrefix":["logs/","ro"]`), "expiration!", "expiration!"},
		{rule("Delete", `"age":30,"matchesPrefix":["logs/"]`), "", ""},
		{rule("Delete", `"age":30,"matchesPrefix":["root/logs/"]`), "", ""},
		{rule("Delete", `"age":30,"matchesPrefix":["root/docker/"]`), "expiration!", "expiration!"},
		{rule("Delete", `"age":30,"matchesPrefix":["root/pontoon"]`), "backups!", "backups!"},
		{rule("Delete", `"age":30,"matchesSuffix":[".log"]`), "", ""},
		{rule("Delete", `"age":30,"matchesSuffix":[".log",".1"]`), "expiration!", "expiration!"},
		{rule("Delete", `"daysSinceCustomTime":0`), "", ""},
		{rule("Delete", `"age":30,"matchesPrefix":["root/pontoon-backup/"]`), "backups!", "backups!"},
		{rule("AbortIncompleteMultipartUpload", `"age":1`), "uploads!", "uploads!"},
		{rule("AbortIncompleteMultipartUpload", `"age":7`), "", ""},
		{rule("SetStorageClass", `"age":30`), "transition", ""},
	} {
		g.Configure("{" + c.settings + "}")
		if primary, replica := findings(false), findings(true); primary != c.primary || replica != c.replica {
			t.Errorf("%s: %q, and %q as a replica; want %q and %q", c.settings, primary, replica, c.primary, c.replica)
		}
	}
	g.Deny("storage.buckets.get")
	if found, err := s.Inspect(t.Context(), time.Hour); err != nil || len(found) != 1 || !strings.Contains(found[0].Text, "storage.buckets.get") {
		t.Errorf("without the permission: %+v, %v", found, err)
	}
}
