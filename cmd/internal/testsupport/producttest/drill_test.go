package producttest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	promiseKept   model.Invariant = "the registry survives a loss that it has promised to survive"
	drillPossible model.Invariant = "the documented commands make all stores usable"
)

// drillUser is a local user and drillRepo a repository that only the drill uses.
const drillUser, drillRepo = "eve", "drill/app"

// drill damages stores, and inflicts each loss that the product then promises to survive. It uses no prediction: the images that
// could be pulled before the damage must be pulled after the recovery.
type drill struct {
	*call
	stores map[string]string   // the directory of each store
	images map[model.Op]string // the result of each pull before the first damage
	// observed is when the images were first pulled.
	observed time.Time
	// complete is false while stores must be added or claimed. oneDisk is true if all directories are lost together.
	complete, oneDisk bool
	// damages has the modes that were applied.
	damages []string
	// inflicted counts damages and losses, and withheld the losses for which the first check gave no promise.
	inflicted, withheld map[string]int
	// keptFile is the backup file that a procedure must not delete, if any.
	keptFile string
}

// layoutOf returns the layout of the stores in a run, or "".
func layoutOf(ops []model.Op) string {
	if len(ops) == 0 || ops[0].Kind != "use-stores" {
		return ""
	}
	return ops[0].Mode
}

func newDrill(d *driver) *drill {
	c := &call{driver: d, site: d.world.Main, client: d.world.Main.Operator()}
	stores := map[string]string{model.HomeRegion: c.site.StoreDir}
	if d.layout == model.WithReplica {
		stores[model.ReplicaStore] = c.regionDir(model.ReplicaStore)
	} else {
		for _, region := range model.Regions {
			stores[region] = c.regionDir(region)
		}
	}
	return &drill{call: c, stores: stores, inflicted: map[string]int{}, withheld: map[string]int{}}
}

// run executes an operation of the drill.
func (d *drill) run(ctx context.Context, op model.Op) error {
	if d.layout == "" { // Shrinking has removed the stores.
		return nil
	}
	if op.Mode == "replace-all-markers" {
		return d.replaceAllMarkers(ctx)
	}
	if err := d.prepare(ctx); err != nil {
		return &model.Violation{Invariant: drillPossible, Op: model.Op{Kind: d.layout}, Detail: err.Error()}
	}
	switch op.Kind {
	case "maintain":
		d.keptFile = op.Name
		return d.maintain(ctx, op.Mode)
	case "misconfigure":
		return d.misconfigure(ctx, op.Mode)
	case "damage":
		return d.damage(op)
	}
	if err := d.lose(ctx, op); err != nil {
		return &model.Violation{Invariant: promiseKept, Op: model.Op{Kind: op.Mode, Name: op.Name}, Detail: err.Error()}
	}
	return nil
}

// prepare completes the last recovery, and waits until all stores are filled. The first call also observes the content.
func (d *drill) prepare(ctx context.Context) error {
	if d.complete {
		return nil
	}
	d.complete = true
	if _, err := resume(ctx, d.call); err != nil {
		return fmt.Errorf("resume: %w", err)
	}
	if d.layout == model.WithRegions {
		if _, err := d.executors["add-regions"](ctx, d.call); err != nil {
			return fmt.Errorf("add the regions: %w", err)
		}
	}
	if d.images == nil {
		if err := d.observe(ctx); err != nil {
			return err
		}
	}
	time.Sleep(archiveTime)
	if d.layout == model.WithRegions {
		return d.command(ctx, "region list --wait 5m")
	}
	return d.command(ctx, "storage status --wait 5m")
}

// command runs a pontoon command.
func (c *call) command(ctx context.Context, line string) error {
	if output, err := c.client.Command(ctx, strings.Fields(line)...); err != nil {
		return fmt.Errorf("pontoon %s: %w\n%s", line, err, output)
	}
	return nil
}

// send executes an operation without the model.
func (d *drill) send(ctx context.Context, op model.Op) (values []string, err error) {
	return d.executors[op.Kind](ctx, &call{Op: op, driver: d.driver, site: d.site, client: d.clientOf(op.User)})
}

// observe adds a local user and images, and records all images that can be pulled.
func (d *drill) observe(ctx context.Context) error {
	// An exemption that expired during the drill would deny an observed image.
	for _, until := range d.model.Sites[0].Exemptions {
		time.Sleep(until + time.Second - time.Since(d.started))
	}
	for _, op := range []model.Op{
		{Kind: "create-user", User: model.Operator, Name: drillUser},
		{Kind: "use-link", User: model.Anonymous, Name: drillUser, NewPassword: drillUser},
		{Kind: "push", User: model.Operator, Repo: drillRepo, Image: "a"},
	} {
		_, err := d.send(ctx, op)
		denied := op.Kind == "push" && outcomeOf(err) == model.Refused // The run may have left a rule for all repositories.
		if err != nil && !denied {
			return fmt.Errorf("%s: %w", op, err)
		}
	}
	pulls, err := d.listPulls(ctx)
	if err != nil {
		return err
	}
	d.images = map[model.Op]string{}
	for _, op := range pulls {
		if names, err := d.send(ctx, op); err == nil { // The model has checked the denials.
			d.images[op] = names[0]
		}
	}
	d.observed = time.Now()
	return nil
}

// listPulls returns a pull for each tag and manifest. It omits caches, whose content follows the upstream.
func (d *drill) listPulls(ctx context.Context) (pulls []model.Op, _ error) {
	list, err := d.repositories().ListRepositories(ctx, &adminv1.ListRepositoriesRequest{})
	if err != nil {
		return nil, err
	}
	for _, repo := range list.GetRepositories() {
		name := repo.GetName()
		project, _, _ := strings.Cut(name, "/")
		if _, isCache := d.model.Sites[0].Caches[project]; isCache {
			continue
		}
		tags, err := d.repositories().ListTags(ctx, &adminv1.ListTagsRequest{Repository: name})
		if err != nil {
			return nil, err
		}
		for _, tag := range tags.GetTags() {
			pulls = append(pulls, model.Op{Kind: "pull", User: model.Operator, Repo: name, Tag: tag.GetName()})
		}
		manifests, err := d.repositories().ListManifests(ctx, &adminv1.ListManifestsRequest{Repository: name})
		if err != nil {
			return nil, err
		}
		for _, m := range manifests.GetManifests() {
			pulls = append(pulls, model.Op{Kind: "pull", User: model.Operator, Repo: name, Image: nameOf(m.GetDigest())})
		}
	}
	return pulls, nil
}

// checkContent logs in, and pulls every observed image with its layers.
func (d *drill) checkContent(ctx context.Context) error {
	if _, err := d.send(ctx, model.Op{Kind: "use-password", Name: drillUser, Password: drillUser}); err != nil {
		return fmt.Errorf("log in as a local user: %w", err)
	}
	for op, want := range d.images {
		names, err := d.send(ctx, op)
		if err != nil {
			return fmt.Errorf("%s: %w", op, err)
		}
		if names[0] != want {
			return fmt.Errorf("%s: got image %s, want %s", op, names[0], want)
		}
	}
	return nil
}

// drillKinds returns the keys of drill.inflicted.
func drillKinds() (kinds []string) {
	for _, layout := range slices.Sorted(maps.Keys(model.Losses)) {
		for _, mode := range slices.Concat(model.Damages, model.Losses[layout]) {
			kinds = append(kinds, layout+"/"+mode)
		}
	}
	return append(kinds, model.Procedures[model.WithReplica]...)
}
