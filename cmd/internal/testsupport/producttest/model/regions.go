package model

import (
	"slices"
	"time"
)

// The promises of admin/regional-stores.md.
const (
	StoresFilled Invariant = "every added regional store is filled, and none has the only copy of a layer"
	StoreNeeded  Invariant = "the last regional store, and one that a node uses, cannot be given up"
)

// HomeRegion is the region of the main site's node, and FillTime the time within which a store is filled or removed.
const (
	HomeRegion = "home"
	FillTime   = 15 * time.Second
)

// Regions lists the regions in the settings of the main site. Only HomeRegion has a node.
var Regions = []string{"far", HomeRegion, "near"}

func regionsFeature() Feature {
	return Feature{
		Name: "regions", FirstSeed: 60_000,
		Setup: func(g *Gen) []Op { return pick(g, nil, []Op{{Kind: "add-regions", User: Operator}}) },
		Kinds: []Kind{
			{Name: "add-regions", Weight: 3, Predict: addRegions, Generate: func(*Gen) Op { return Op{} }},
			{Name: "remove-region", Weight: 1, Predict: giveUpStore, Generate: func(g *Gen) Op { return Op{Name: pick(g, Regions...)} }},
			{Name: "destroy-store", Weight: 3, Predict: giveUpStore, Generate: func(g *Gen) Op {
				return Op{Name: pick(g, HomeRegion, HomeRegion, "near", "far")}
			}},
		},
	}
}

// addRegions adds the stores of all regions.
func addRegions(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	if s.paused {
		p.Refuse(PausedAfterRestore, Refused)
	}
	s.expectRegions(p, Regions)
}

// giveUpStore removes the store of the region Name, or empties it and declares it lost. No other feature may notice.
func giveUpStore(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	removes, after := op.Kind == "remove-region", slices.Clone(s.regions)
	switch {
	case !slices.Contains(s.regions, op.Name):
		p.Refuse(Absent, NotFound)
		p.Tolerate(Refused) // a restore adds the node's store
	case len(s.regions) == 1, removes && op.Name == HomeRegion:
		p.Refuse(StoreNeeded, Refused)
	case removes:
		after = slices.DeleteFunc(after, func(region string) bool { return region == op.Name })
	}
	s.expectRegions(p, after)
}

// expectRegions predicts the values of the feature's operations: the regions whose stores are filled after FillTime.
func (s *Site) expectRegions(p *Prediction, regions []string) {
	p.Expect(StoresFilled, regions...)
	p.Commit = func(Result) {
		s.regions = regions
		s.world.Now += FillTime
		s.touchAll("regions")
	}
}
