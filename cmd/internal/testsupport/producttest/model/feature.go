package model

import (
	"maps"
	"slices"
)

// firstExtendedSeed is the lowest seed that may have webhooks, descriptions, maintenance, and features that extend others.
const firstExtendedSeed = 80_000

// Feature is a part of the product: its operations, and its effects on the operations of other features. All functions are optional.
type Feature struct {
	Name   string
	Always bool // enabled for every seed
	Kinds  []Kind
	// FirstSeed is the lowest seed that may enable the feature. Lower seeds generate the same operations as without it.
	FirstSeed uint64
	// Extends names an earlier feature of which this is a part. It is enabled with that feature, and forms no pairs of its own.
	Extends string

	// Setup returns the operations with which a run starts if the feature is enabled.
	Setup func(g *Gen) []Op
	// CheckWrite adds the feature's reasons to reject a push, restore, promotion or copy.
	CheckWrite func(s *Site, p *Prediction, w Write)
	// Written is called after a write.
	Written func(s *Site, w Write)
	// CheckPull adds the feature's reasons to reject a pull of an image that exists.
	CheckPull func(s *Site, p *Prediction, op Op, image string)
	// Intercept may predict an operation of another feature in its place, and then returns true.
	Intercept func(s *Site, p *Prediction, op Op) bool
	// Amend adds the feature's reasons and effects to the finished prediction of any operation.
	Amend func(s *Site, p *Prediction, op Op)
	// Settle applies what time and background jobs must have done.
	Settle func(s *Site)
	// Reserved reports whether a project has a setting that only a registry-wide admin may delete.
	Reserved func(s *Site, project string) bool
	// DeleteProject deletes the feature's settings of a project.
	DeleteProject func(s *Site, project string)
	// Probes returns the reads that show the feature's state. They must not change the product. See World.Probes.
	Probes func(s *Site) []Op
	// SkipProbe reports whether the feature gives another feature's probe a side effect.
	SkipProbe func(s *Site, op Op) bool
}

// Kind is a type of operation.
type Kind struct {
	Name   string
	Weight int  // relative frequency; 0 for a kind that is only a probe
	Read   bool // not counted as a write
	// Generate returns random arguments. Kind and Site are set for it, and so is User if it is empty.
	Generate func(g *Gen) Op
	// Workflow, if set, replaces Generate. It emits a series of operations of other kinds, which single choices would rarely produce.
	Workflow func(g *Gen)
	// Needs, if set, reports whether the operation can be predicted in this state. Otherwise it is left out.
	Needs func(s *Site, op Op) bool
	// Predict fills in the prediction. Only Prediction.Commit may change the state. It is nil if Generate returns only other kinds.
	Predict func(s *Site, p *Prediction, op Op)
}

// Features returns all features, in the order in which their functions are called.
func Features() []Feature {
	return []Feature{
		cachesFeature(), // first, because the other probes depend on what a cache has fetched
		accessFeature(), contentFeature(), trashFeature(), timeFeature(), secretsFeature(), protectionFeature(),
		pinsFeature(), freezesFeature(), quotasFeature(), retentionFeature(), collectionFeature(),
		signaturesFeature(), scansFeature(), promotionFeature(), mirrorsFeature(), applyFeature(), backupFeature(),
		usersFeature(), offboardingFeature(), importedFeature(), renamesFeature(), regionsFeature(),
		robotRolesFeature(), remotesFeature(), rescansFeature(), minAgeFeature(), backupFilesFeature(), webhooksFeature(),
		descriptionsFeature(), identitiesFeature(),
	}
}

// keys returns the keys in order, so that a seed always generates the same operations.
func keys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
