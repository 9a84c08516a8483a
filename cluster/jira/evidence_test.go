package jira

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const finding = `{id: "CVE-1" severity: SEVERITY_HIGH package: "p" version: "1"}`

func TestOnlyACleanScanMakesAVulnerabilityGone(t *testing.T) {
	const report = `put_report {repository: "a/x" digest: %s scanner: %q report {%s} %s}`
	addScanner := func(w *harness, others string) {
		w.do(`set_scanners {scanners {name: "t"} %s}`, others)
		w.do(report, digest("A"), "t", "outcome: 1", "")
	}
	for name, hide := range map[string]func(*harness){
		"higher jira.severity":       func(w *harness) { w.cfg.Severity = metav1.Severity_SEVERITY_CRITICAL },
		"narrower jira.repositories": func(w *harness) { w.cfg.Repositories = []string{"b/**"} },
		"new jira.url":               func(w *harness) { w.cfg.URL = "https://api.jira.test" },
		"lower severity": func(w *harness) {
			w.report("a/x", "A", "remove "+finding+" add "+strings.Replace(finding, "HIGH", "LOW", 1))
		},
		"exemption": func(w *harness) {
			w.do(`set_exemption {exemption {name: "e" repositories: "a/**" id: "CVE-1" reason: "r" until: %d}}`,
				time.Now().Add(time.Hour).UnixNano())
		},
		"VEX": func(w *harness) {
			w.report("a/x", "A", `attachments {documents {kind: "vex"}
				statements {id: "CVE-1" package: "p" version: "1" vex: "not_affected" vex_honoured: true}}`)
		},
		"removed scanner":  func(w *harness) { addScanner(w, "") },
		"truncated report": func(w *harness) { w.do(report, digest("A"), "s", "outcome: 1 omitted: 1", "remove "+finding) },
		"unscannable": func(w *harness) {
			addScanner(w, `scanners {name: "s"}`)
			w.do(report, digest("A"), "s", "outcome: 3", "remove "+finding)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, func(w *harness) {
				w.scanned("a/x", "v", "A", "CVE-1/HIGH")
				w.lead(1)
				original := w.cfg
				hide(w)
				w.lead(25)
				w.cfg = original
				w.lead(15)
				w.want(first)
				w.do(`set_scanners {scanners {name: "s"}}`)
				w.scanned("a/x", "v", "B")
				w.lead(2)
				w.want(first + ", gone")
			})
		})
	}
}

func TestAnUnassessedImageIsEvidenceOnlyForLanguagePackages(t *testing.T) {
	const report, unassessed = `put_report {repository: "a/x" digest: %s scanner: "s" report {outcome: 1 covered: %q} %s}`, "not assessed: fedora 40"
	for previous, want := range map[string]string{"debian 12": first, unassessed: first + ", gone"} {
		withHarness(t, func(w *harness) {
			w.push("a/x", "v", "A")
			w.do(report, digest("A"), previous, "add "+finding)
			w.lead(15)
			w.want(first)
			w.push("a/x", "v", "B")
			w.do(report, digest("B"), unassessed, "")
			w.lead(2)
			w.want(want)
		})
	}
}

func TestCacheNeedsACleanScanOfTheAffectedPlatform(t *testing.T) {
	const asCache = `envelope {actor {name: "system:proxy" method: "system"}} `
	withHarness(t, func(w *harness) {
		w.do(`put_remote {remote {name: "hub" url: "https://hub.test"}}`)
		w.do(`set_proxy {proxy {repositories: "a/**" remote: "hub" allow: "**"}}`)
		fetch := func(name, body, fields string) {
			w.do(asCache+`put_manifest {repository: "a/x" digest: %s media_type: "m" body: %q size: %d %s}`, digest(name), body, len(body), fields)
		}
		fetchIndex := func(build string) {
			fields, platforms := `tags: "v"`, []string{}
			for _, arch := range []string{"amd64", "arm64", "s390x"} {
				fields += " children: " + digest(arch+build)
				platforms = append(platforms,
					fmt.Sprintf(`{"digest":"sha256:%x","platform":{"os":"linux","architecture":%q}}`, fmt.Sprintf("%32s", arch+build), arch))
			}
			fetch(build, `{"manifests":[`+strings.Join(platforms, ",")+`]}`, fields)
		}
		fetchImage := func(name, findings string) {
			fetch(name, `{"config":{"mediaType":"application/vnd.oci.image.config.v1+json"}}`, "")
			w.report("a/x", name, findings)
		}
		fetchIndex("1")
		fetchImage("amd641", "add "+finding)
		w.lead(15)
		fetchIndex("2")
		w.lead(2)
		fetchImage("arm642", "")
		w.lead(2)
		w.want(first)
		fetchImage("amd642", "")
		w.lead(2)
		w.want(first + ", gone")

		w.report("a/x", "amd642", "add "+finding)
		w.lead(15)
		for _, build := range []string{"1", "2"} {
			w.do(asCache+`evict_image {repository: "a/x" digest: %s judged: 1000000}`, digest(build))
		}
		w.do(asCache + `delete_repository {repository: "a/x" limit: 100}`)
		w.lead(2)
		w.want(first + ", gone, again")
	})
}

func TestRestoreCorrectsOnlyTheIssuesThatSayGone(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		w.push("a/y", "v", "A")
		w.lead(1)
		var backup bytes.Buffer
		w.must(w.View(w.t.Context(), meta.Read{}, func(v *meta.View) error { return v.Export(&backup) }))
		w.do(`delete_repository {repository: "a/x" limit: 100}`)
		w.lead(15)
		for range 25 { // several pages
			w.must(client{w.cfg}.comment(w.t.Context(), "SEC-1", []string{"by a person"}))
		}
		w.must(w.Close())
		w.must(w.store.Close())
		var err error
		w.store, err = kv.OpenMemory()
		w.must(err)
		w.must(meta.Import(w.store, &backup))
		w.must(meta.Restore(w.store, meta.Restoration{
			ClusterID: "new", Epoch: "new", Life: "new", NodeID: "n", Configuration: []byte("c"), WallTime: time.Now().UnixNano(),
		}))
		w.open()
		w.do(`resume_webhooks {}`)
		w.lead(30)
		w.want(first+", deleted, again", "CVE-1 (high) in a/y")
	})
}

func TestCommentWithALostResponseIsCorrected(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		w.lead(15)
		w.scanned("a/x", "v", "B")
		w.intercept = func(res http.ResponseWriter, r *http.Request) bool {
			w.jira.ServeHTTP(httptest.NewRecorder(), r)
			res.WriteHeader(http.StatusGatewayTimeout)
			w.push("a/x", "v", "A")
			w.intercept = nil
			return true
		}
		w.lead(5)
		w.want(first + ", gone, again")
	})
}

func TestPauseEndsARunningComparison(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/CRITICAL", "CVE-2/HIGH")
		w.intercept = func(http.ResponseWriter, *http.Request) bool {
			w.do(`envelope {actor {name: "system:test" method: "system"}} %s`, prototext.Format(meta.PauseOutdated("it is a test", 0)))
			return false
		}
		w.lead(5)
		w.want("CVE-1 (critical) in a/x")
	})
}

func TestRejectedIssuesAreAProblemAndLeaveTheLimitToOthers(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.cfg.PerHour = 2
		w.intercept = func(res http.ResponseWriter, r *http.Request) bool {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			rejected := bytes.Contains(body, []byte("BAD-"))
			if rejected {
				res.WriteHeader(http.StatusBadRequest)
			}
			return rejected
		}
		w.scanned("a/bad", "v", "X", "BAD-1/CRITICAL", "BAD-2/CRITICAL", "BAD-3/CRITICAL", "BAD-4/CRITICAL")
		for _, repository := range []string{"a/x", "a/y", "a/z"} {
			w.scanned(repository, "v", "A", "CVE-1/HIGH")
		}
		var jobs health.Registry
		ctx, cancel := context.WithTimeout(w.t.Context(), 6*time.Minute)
		defer cancel()
		status := make(chan string, 1)
		time.AfterFunc(5*time.Minute, func() { status <- fmt.Sprint(jobs.Status(ctx)) })
		w.must(jobs.Run(ctx, "jira", true, New(w.cfg).Lead))
		if got := <-status; !strings.Contains(got, "400 Bad Request") {
			t.Errorf("health: %s", got)
		}
		w.want(first, "CVE-1 (high) in a/y")
	})
}

func TestOnlyImagesInUseKeepAVulnerability(t *testing.T) {
	pull := fmt.Sprintf(`add_pulls {pulls {repository: "a/x" digest: %s count: 1}}`, digest("A"))
	pin := fmt.Sprintf(`set_pin {repository: "a/x" digest: %s name: "p" ttl: %d}`, digest("A"), time.Hour)
	for _, c := range []struct{ name, tag, afterFix, want string }{
		{"pinned", "v", pin, first},
		{"pulled", "v", pull, first},
		{"self tag", fmt.Sprintf("sha256-%x", fmt.Sprintf("%32s", "A")), `tidy {}`, first + ", gone"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withHarness(t, func(w *harness) {
				w.scanned("a/x", "v", "A", "CVE-1/HIGH")
				w.push("a/x", c.tag, "A")
				w.do("%s", pull)
				w.lead(15)
				w.scanned("a/x", "v", "B")
				w.do("%s", c.afterFix)
				w.lead(15)
				w.want(c.want)
				time.Sleep(8 * 24 * time.Hour)
				w.lead(2)
				w.want(first + ", gone")
			})
		})
	}
}

func TestARejectedReturnIsRetriedAndBlocksNoOtherIssue(t *testing.T) {
	withHarness(t, func(w *harness) {
		const critical = "CVE-1 (critical) in a/x"
		w.scanned("a/x", "v", "A", "CVE-1/CRITICAL")
		move := func(image string) {
			for n := range maxFailures {
				w.push("a/x"+strings.Repeat("x", n), "v", image)
			}
			w.lead(15)
		}
		move("A")
		w.scanned("a/x", "v", "B")
		move("B")
		w.intercept = func(res http.ResponseWriter, r *http.Request) bool {
			closed := strings.HasSuffix(r.URL.Path, "/comment")
			if closed {
				res.WriteHeader(http.StatusBadRequest)
				fmt.Fprint(res, `{"errorMessages": ["The issue is closed."]}`)
			}
			return closed
		}
		w.scanned("b/x", "v", "C", "CVE-2/HIGH")
		move("A")
		w.wantKeys("b/x", "[SEC-4]")
		if !w.stats.Failing {
			t.Errorf("the failure is not reported: %+v", w.stats)
		}
		w.intercept = nil
		w.lead(1)
		w.want(critical+", gone, again", critical+"x, gone, again", critical+"xx, gone, again", "CVE-2 (high) in b/x")
	})
}
