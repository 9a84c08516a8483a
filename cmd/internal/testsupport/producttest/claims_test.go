package producttest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// claimGrace is gc.grace. It is short, because simulated time costs CPU time.
const claimGrace = 5 * time.Second

const readsSucceed model.Invariant = "the state of a site can be read"

// claimRun executes operations without predictions. Any operation may be rejected. The checks compare the product's statements
// with the pulls before and after an operation.
type claimRun struct {
	log    io.Writer
	result runResult
	steps  int

	rules       map[string]*metav1.MirrorRule // by direction
	trashLimits map[string]int64              // by project
	newRules    map[string][]string           // the protections that each project has added since a repository last left it
	purged      []string                      // the images that were emptied from a trash or erased by tag, with their platforms
	deployed    []string                      // the pulled tags of model.BuildRepo, oldest first
	hasScanner  bool
	cacheEvicts bool // by age
	gatewayURL  string
	outageMode  atomic.Pointer[string] // of the gateway; nil while it works
}

// claimCall is an operation of a claimRun.
type claimCall struct {
	*call
	*claimRun
}

// claimExecutors has the operations that have checks, or that the model lacks. The others use allExecutors. An error means that
// the product rejected the operation.
var claimExecutors = map[string]func(claimCall, context.Context) error{
	"check-claims":           func(claimCall, context.Context) error { return nil },
	"publish":                claimCall.publish,
	"cosign":                 claimCall.cosign,
	"promote":                claimCall.promote,
	"set-signature-rule":     claimCall.changePolicy,
	"set-vulnerability-rule": claimCall.changePolicy,
	"apply-files":            claimCall.applyFiles,
	"rename":                 claimCall.rename,
	"set-protection":         claimCall.protect,
	"limit-trash":            claimCall.limitTrash,
	"delete-project":         claimCall.deleteProject,
	"delete":                 claimCall.delete,
	"retain":                 claimCall.retain,
	"collect":                claimCall.collect,
	"erase":                  claimCall.erase,
	"purge":                  claimCall.purge,
	"set-replication":        claimCall.setReplication,
	"replicate":              claimCall.replicate,
	"verify-replication":     claimCall.verifyReplication,
	"configure-cache":        claimCall.configureCache,
	"pull-cache":             claimCall.pullCache,
	"outage":                 claimCall.outage,
	"list-violations":        claimCall.listViolations,
	"delete-and-restore":     claimCall.deleteAndRestore,
	"change-scanners":        claimCall.changeScanners,
	"attach-vex":             claimCall.attachVEX,
	"build":                  claimCall.build,
	"add-self-tags":          claimCall.addSelfTags,
	"reuse-name":             claimCall.reuseName,
	"change-issuer":          claimCall.changeIssuer,
	"abandon-webhook":        claimCall.abandonWebhook,
	"compare-clients":        claimCall.compareClients,
	"roll-back":              claimCall.rollBack,
	"delete-signature":       claimCall.deleteSignature,
	"evict":                  claimCall.evict,
	"delete-upstream":        claimCall.deleteUpstream,
	"compare-previews":       claimCall.comparePreviews,
	"protect-library":        claimCall.protectLibrary,
	"review-logins":          claimCall.reviewLogins,
	"copy-excluded":          claimCall.copyExcluded,
	"resend-outdated":        claimCall.resendOutdated,
	"import-deleted":         claimCall.importDeleted,
	"fix-vulnerability":      claimCall.fixVulnerability,
}

func claimConfig(ops []model.Op) site.Config {
	config := siteConfig(ops)
	for _, op := range ops {
		switch op.Kind {
		case "apply-files", "change-scanners", "fix-vulnerability":
			config.Scanner = true
		case "attach-vex":
			config.Scanner, config.Settings["scan.trustvex"] = true, `["**"]`
		case "change-issuer", "abandon-webhook", "reuse-name":
			config.Issuer = model.Issuer
		case "review-logins":
			config.Issuer = model.Issuer
			maps.Copy(config.Settings, tokenServerSettings)
		}
	}
	config.Settings["trash.keep"], config.PeerSettings["trash.keep"] = "24h", "24h"
	config.Settings["gc.grace"] = claimGrace.String()
	config.Settings["gc.untagged"] = strconv.FormatBool(ops[0].Mode == "gc.untagged")
	return config
}

// runClaims executes all operations, because a violation does not invalidate later checks. The first violation classifies the failure.
func runClaims(ctx context.Context, ops []model.Op, log io.Writer) runResult {
	config := claimConfig(ops)
	config.Log = log
	w, err := site.Open(ctx, config)
	if err != nil {
		return runResult{Failure: newRunFailure(err, 0)}
	}
	r := &claimRun{
		log: cmp.Or(log, io.Discard), result: runResult{Accepted: map[string]int{}, Rejected: map[string]int{}},
		rules: map[string]*metav1.MirrorRule{}, trashLimits: map[string]int64{}, newRules: map[string][]string{},
		hasScanner: config.Scanner,
	}
	d := newDriver(w)
	for _, op := range ops {
		if err := r.run(ctx, d, op); err != nil {
			r.fail(err)
			break
		}
	}
	r.result.Methods = w.Called()
	if err := w.Close(); err != nil {
		r.fail(err)
	}
	return r.result
}

func (r *claimRun) run(ctx context.Context, d *driver, op model.Op) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	r.steps++
	fmt.Fprintf(r.log, "step %d: %s\n", r.steps, op)
	if op.Site != 0 {
		if _, err := d.world.Peer(ctx); err != nil {
			return err
		}
	}
	c := claimCall{&call{Op: op, driver: d}, r}.as(op.User, op.Site, op.Repo)
	c.followRenames(ctx)
	execute := claimExecutors[op.Kind]
	if execute == nil {
		execute = claimCall.send
	}
	if err := execute(c, ctx); err != nil {
		fmt.Fprintf(r.log, "step %d is rejected: %v\n", r.steps, err)
		r.result.Rejected[claimKey(op.Kind)]++
		return nil
	}
	c.cover(op.Kind)
	awaitJobs()
	return nil
}

func (r *claimRun) fail(err error) {
	if r.result.Failure == nil {
		r.result.Failure = newRunFailure(err, r.steps)
		return
	}
	r.result.Failure.Detail += fmt.Sprintf("\nalso at step %d: %v", r.steps, err)
}

// check records a violation unless the invariant holds. Callers skip it if nothing could be wrong, because it counts as coverage.
func (c claimCall) check(invariant model.Invariant, holds bool, format string, args ...any) {
	c.cover(checkName(invariant, c.Kind))
	if !holds {
		c.fail(&model.Violation{Invariant: invariant, Op: c.Op, Detail: fmt.Sprintf(format, args...)})
	}
}

// checkRead records the failure of a read that a check depends on.
func (c claimCall) checkRead(err error) {
	if err != nil && outcomeOf(err) != model.NotFound {
		c.fail(&model.Violation{Invariant: readsSucceed, Op: c.Op, Detail: err.Error()})
	}
}

// as returns the operation for another user and repository. The site must be running.
func (c claimCall) as(user string, siteIndex int, repo string) claimCall {
	other := &call{Op: c.Op, driver: c.driver, site: c.world.Running()[siteIndex]}
	other.User, other.Site, other.Repo = user, siteIndex, repo
	other.client = other.clientOf(user)
	return claimCall{other, c.claimRun}
}

// followRenames replaces aliases in the operation, because the generator does not know which renames were accepted.
func (c claimCall) followRenames(ctx context.Context) {
	aliases := c.aliases(ctx)
	c.From = cmp.Or(aliases[c.From], c.From)
	if !slices.Contains([]string{"rename", "delete-alias", "delete-repo"}, c.Kind) {
		c.Repo = cmp.Or(aliases[c.Repo], c.Repo)
	}
}

// send executes the operation like a run with predictions.
func (c claimCall) send(ctx context.Context) error {
	_, err := c.executors[c.Kind](ctx, c.call)
	return err
}

// command runs a pontoon command, whose arguments contain no spaces.
func (c claimCall) command(ctx context.Context, line string) (string, error) {
	out, err := c.client.Command(ctx, strings.Fields(line)...)
	fmt.Fprintf(c.log, "$ pontoon %s\n%s", line, out)
	return out, err
}

// awaitJobs gives verifications, scans and copies time to finish.
func awaitJobs() {
	time.Sleep(settleTime + scanTime)
	synctest.Wait()
}
