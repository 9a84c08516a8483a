package producttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
)

// executorTable has a function for each kind of operation, which returns the values of the response in the model's names. It only
// translates: all expectations are in the model.
type executorTable map[string]func(context.Context, *call) ([]string, error)

func allExecutors() executorTable {
	executors := executorTable{}
	for _, add := range []func(executorTable){
		accessExecutors, contentExecutors, packageExecutors, trashExecutors, secretsExecutors, protectionExecutors,
		pinExecutors, freezeExecutors, quotaExecutors, retentionExecutors, storageExecutors, reportExecutors,
		policyExecutors, promotionExecutors, cacheExecutors, mirrorExecutors, applyExecutors, backupExecutors, offboardingExecutors,
		userExecutors, identityExecutors, importedExecutors, renameExecutors, regionExecutors,
		webhookExecutors, descriptionExecutors, remoteExecutors, rescanExecutors, minAgeExecutors, backupFileExecutors,
	} {
		add(executors)
	}
	return executors
}

// settleTime is the time that jobs get after each step, to finish the work that the step gave them.
const settleTime = time.Second

// scanTime is the additional time for new scans. They start within settleTime, and each takes a quarter of a second.
const scanTime = time.Second

// driver executes operations, and has the model check their results.
type driver struct {
	world     *site.World
	model     *model.World
	executors executorTable
	started   time.Time
	scanning  bool              // the main site has a scanner
	layout    string            // of the main site's stores
	used      [model.Sites]bool // the sites to probe
	logins    [model.Sites]map[string]*login
	tokens    map[string]string         // a registry token for each secret
	plans     map[string]*retentionPlan // by project
	runs      map[string]uint64         // the last retention run that deleted in each repository
}

// call is an operation with its site, and a client of its user.
type call struct {
	model.Op
	*driver
	site   *site.Site
	client *site.Client
	detail string // for failure messages, if the call succeeds
}

// asOperator returns the same call through the admin socket.
func (c *call) asOperator() *call {
	return &call{Op: c.Op, driver: c.driver, site: c.site, client: c.site.Operator()}
}

func siteConfig(ops []model.Op) site.Config {
	settings := func() map[string]string {
		return map[string]string{
			"trash.keep": model.TrashKeep.String(), "gc.grace": model.GCGrace.String(), "gc.delay": model.GCDelay.String(),
			"harborapi.enabled": "true", "notifications.retrytimeout": "10s",
		}
	}
	config := site.Config{Users: []string{"ann", "ben", model.FileUser}, Settings: settings(), PeerSettings: settings()}
	uses := func(kind string) bool {
		return slices.ContainsFunc(ops, func(op model.Op) bool { return op.Kind == kind })
	}
	layout := layoutOf(ops)
	config.Scanner = uses("set-vulnerability-rule") || uses("rescan")
	config.Settings["backup.enabled"] = strconv.FormatBool(uses("backup") || uses("expire-backups") || layout != "")
	config.Settings["console.enabled"] = "true"
	if uses("sso-login") {
		config.Issuer = model.Issuer
	}
	if uses("add-regions") || layout == model.WithRegions {
		maps.Copy(config.Settings, regionSettings)
	}
	if layout != "" { // A shared directory counts as a separate disk.
		config.Settings["storage.filesystem.shared"] = "true"
		config.Settings["backup.verify.separatedisks"] = "true"
	}
	if layout == model.WithReplica {
		config.Settings["replica.filesystem.rootdirectory"] = "$dir/store-" + model.ReplicaStore
		config.Settings["replica.filesystem.shared"] = "true"
	}
	return config
}

func newDriver(w *site.World) *driver {
	for image, severity := range model.Severities {
		w.Scanner.Set(digestOf(image), severity)
	}
	return &driver{
		world: w, model: model.New(), executors: allExecutors(), started: time.Now(), logins: [model.Sites]map[string]*login{{}, {}},
		tokens: map[string]string{}, plans: map[string]*retentionPlan{}, runs: map[string]uint64{},
	}
}

// step executes an operation and the probes that are due. A disagreement is a *model.Violation.
func (d *driver) step(ctx context.Context, op model.Op) error {
	d.used[op.Site] = true
	scanned := maps.Clone(d.model.Sites[0].Scanned)
	for _, part := range op.Parts() {
		if err := d.execute(ctx, part); err != nil {
			return err
		}
	}
	d.updateScanner()
	if err := d.settle(ctx, op); err != nil {
		return err
	}
	d.awaitScans(scanned)
	return d.probe(ctx, false)
}

// settle lets the background work of a step finish. The model must learn what a cache has fetched before the clock skips a
// deadline, because a tag that has moved starts its time in the trash.
func (d *driver) settle(ctx context.Context, op model.Op) error {
	if !d.model.Fetches(op) {
		d.advance(settleTime)
		return nil
	}
	time.Sleep(settleTime)
	synctest.Wait()
	err := d.execute(ctx, model.Op{Kind: "list-fetched", User: model.Operator, Repo: op.Repo})
	d.advance(0)
	return err
}

// awaitScans lets scans finish if the model requires a report that it did not require before the step.
func (d *driver) awaitScans(before map[string]bool) {
	isNew := func(image string) bool { return d.model.Sites[0].Scanned[image] && !before[image] }
	if d.scanning && slices.ContainsFunc(model.Taggable, isNew) {
		d.advance(scanTime)
	}
}

// finish ends a run with all probes.
func (d *driver) finish(ctx context.Context) error { return d.probe(ctx, true) }

// advance moves the simulated clock and the model's clock to the same time.
func (d *driver) advance(atLeast time.Duration) {
	d.model.Advance(max(d.model.Now, time.Since(d.started)) + atLeast)
	time.Sleep(d.model.Now - time.Since(d.started))
	synctest.Wait()
}

func (d *driver) probe(ctx context.Context, all bool) error {
	for _, op := range d.model.Probes(all) {
		if !d.used[op.Site] {
			continue
		}
		if err := d.execute(ctx, op); err != nil {
			return err
		}
	}
	return nil
}

func (d *driver) execute(ctx context.Context, op model.Op) error {
	run := d.executors[cmp.Or(op.Via, op.Kind)]
	if run == nil {
		return fmt.Errorf("no executor for %s", op)
	}
	c := &call{Op: op, driver: d, site: d.world.Main}
	if op.Site != 0 {
		peer, err := d.world.Peer(ctx)
		if err != nil {
			return err
		}
		c.site = peer
	}
	c.client = c.clientOf(op.User)
	if time.Since(d.started) > d.model.Now+settleTime && op.Kind != "list-fetched" { // see settle
		d.advance(0)
	}
	if !d.model.Predicts(op) {
		return nil
	}
	values, err := run(ctx, c)
	result := model.Result{Outcome: outcomeOf(err), Values: values, Detail: c.detail}
	if err != nil {
		result.Detail = err.Error()
	}
	if violation := d.model.Step(op, result); violation != nil {
		return violation
	}
	return nil
}

// statusError is an error response of /v2/.
type statusError struct{ site.Response }

func (e statusError) Error() string { return fmt.Sprintf("%d %s", e.Status, e.Body) }

// request sends a request for a path below the operation's repository.
func (c *call) request(ctx context.Context, method, path string, header http.Header, body []byte) (site.Response, error) {
	return checkStatus(c.client.Request(ctx, method, "/v2/"+c.Repo+path, header, body))
}

func checkStatus(res site.Response, err error) (site.Response, error) {
	if err == nil && res.Status >= http.StatusMultipleChoices {
		return res, statusError{res}
	}
	return res, err
}

func outcomeOf(err error) model.Outcome {
	if err == nil {
		return model.OK
	}
	if res, ok := errors.AsType[statusError](err); ok {
		switch res.Status {
		case http.StatusUnauthorized:
			return model.Unauthenticated
		case http.StatusBadRequest, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusConflict, http.StatusPreconditionFailed:
			return model.Refused
		case http.StatusNotFound:
			return model.NotFound
		case http.StatusServiceUnavailable, http.StatusTooManyRequests:
			return model.Unavailable
		}
	}
	switch connect.CodeOf(err) {
	case connect.CodeUnauthenticated:
		return model.Unauthenticated
	case connect.CodePermissionDenied, connect.CodeFailedPrecondition, connect.CodeInvalidArgument, connect.CodeAborted,
		connect.CodeResourceExhausted, connect.CodeAlreadyExists:
		return model.Refused
	case connect.CodeNotFound:
		return model.NotFound
	case connect.CodeUnavailable:
		return model.Unavailable
	}
	return model.Failed
}

// done discards a response that has no values.
func done[T any](_ T, err error) ([]string, error) { return nil, err }

// receive returns all messages of a stream.
func receive[T any](stream *connect.ServerStreamForClient[T], err error) ([]*T, error) {
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	var messages []*T
	for stream.Receive() {
		messages = append(messages, stream.Msg())
	}
	return messages, stream.Err()
}
