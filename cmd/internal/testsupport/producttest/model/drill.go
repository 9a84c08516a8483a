package model

// The layouts of stores with which a run ends in a drill.
const (
	WithReplica = "replica"
	WithRegions = "regions"
)

// ReplicaStore names the replica in a drill. The other stores have the names of their regions, and the primary store is HomeRegion.
const ReplicaStore = "replica"

const (
	// firstDrillSeed is the lowest seed that may have a drill.
	firstDrillSeed = 70_000
	drillRounds    = 3
)

var (
	// Losses has the modes of the operation lose for each layout: kinds of loss in the status, and commands that release a copy.
	Losses = map[string][]string{
		WithReplica: {"disks", "bucket", "site", "prune-replica"},
		WithRegions: {"disks", "regional_store", "declare-lost", "remove-region"},
	}
	// Procedures has the modes of the operation maintain for each layout.
	Procedures = map[string][]string{
		WithReplica: {"cancel-scrub", "swap-stores", "approve-deletions"},
		WithRegions: {"cancel-scrub"},
	}
	// RegionProcedures has the modes that follow those of WithRegions from firstLifecycleSeed on.
	RegionProcedures = []string{"replace-marker", "keep-one-region"}
	// Damages lists the modes of the operation damage.
	Damages = []string{"delete", "truncate", "corrupt", "unreadable"}
)

// IsDrill reports whether op belongs to the drill at the end of a run. The model generates these operations, but predicts nothing:
//
//   - maintain follows the procedure Mode of the manual, and checks its effect. Name is a backup file that it must not delete, if any.
//   - misconfigure restarts the site with the risky settings Mode.
//   - damage applies Mode to the files From in the store Name.
//   - lose inflicts the loss Mode if the product promises to survive it. Name is the store that is lost, if any.
func (op Op) IsDrill() bool {
	return op.Kind == "maintain" || op.Kind == "misconfigure" || op.Kind == "damage" || op.Kind == "lose"
}

// useStores gives the main site backups and the layout Mode from its start. It must be the first operation.
func useStores(s *Site, p *Prediction, op Op) {
	p.Commit = func(Result) { s.layout = op.Mode }
}

// chooseLayout decides whether the run has a drill. A replica cannot be combined with regional stores.
func (g *Gen) chooseLayout() {
	if g.seed < firstDrillSeed || g.chance(40) {
		return
	}
	layout := WithReplica
	if g.enabled["regions"] {
		layout = WithRegions
	}
	g.emit(Op{Kind: "use-stores", User: Operator, Mode: layout})
}

// drill returns rounds of damage and loss. Most damage is in the stores that must then replace the lost one.
func (g *Gen) drill(layout string) (ops []Op) {
	if layout == "" {
		return nil
	}
	stores := Regions
	if layout == WithReplica {
		stores = []string{HomeRegion, ReplicaStore}
	}
	ops = g.maintenance(layout)
	for round := range drillRounds {
		if g.chance(15) {
			ops = append(ops, Op{Kind: "misconfigure", Mode: "no-scrub"})
		}
		if round == drillRounds-1 && g.chance(30) { // These settings leave few promises for further rounds.
			ops = append(ops, Op{Kind: "misconfigure", Mode: pick(g, "secret-in-datadir", "one-disk")})
		}
		loss := g.loss(layout)
		damaged := without(stores, []string{loss.Name})
		if loss.Name == "" || g.chance(15) {
			damaged = without(stores, []string{pick(g, stores...)})
		}
		files := pick(g, "layers", "layers", "layers", "layer", "log", "snapshots")
		for _, store := range damaged {
			ops = append(ops, Op{Kind: "damage", Name: store, From: files, Mode: pick(g, Damages...)})
		}
		ops = append(ops, loss)
	}
	return ops
}

// maintenance returns the procedures of an even seed in a random order. Changes of the model do not change which seeds have them.
func (g *Gen) maintenance(layout string) (ops []Op) {
	if g.seed < firstExtendedSeed || g.seed%2 != 0 {
		return nil
	}
	for _, i := range g.Perm(len(Procedures[layout])) {
		ops = append(ops, Op{Kind: "maintain", Mode: Procedures[layout][i]})
	}
	if layout == WithRegions && isLifecycleSeed(g.seed) {
		for _, i := range g.Perm(len(RegionProcedures)) {
			ops = append(ops, Op{Kind: "maintain", Mode: RegionProcedures[i]})
		}
	}
	return ops
}

func (g *Gen) loss(layout string) Op {
	op := Op{Kind: "lose", Mode: pick(g, Losses[layout]...)}
	switch op.Mode {
	case "bucket", "site", "prune-replica":
		op.Name = HomeRegion
	case "regional_store", "declare-lost":
		op.Name = pick(g, Regions...)
	case "remove-region":
		op.Name = pick(g, "near", "far")
	}
	return op
}
