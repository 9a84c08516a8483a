package model

import (
	"maps"
	"time"
)

// Content is the state that a restore from a backup takes from the chosen point in time.
type Content struct {
	Webhooks map[string]*Webhook
	Remotes  map[string]*SpareRemote
	Findings map[string]string // Severities, as rescans have changed them

	Repos     map[string]*Repo
	Deleted   map[string][]*Repo // deleted repositories, oldest first
	Freezes   map[string]Freeze
	FrozenAt  map[string]time.Duration // by pattern: the last step during a freeze
	Quotas    map[string]Quota         // by project, or *
	Retention map[string]RetentionRule
	Caches    map[string]*Cache  // by project
	OwnSource map[string]bool    // by project: its last cache used the project's remote
	Mirrors   map[string]*Mirror // by project
	Scanned   map[string]bool    // the images that must have a report
	// ScanMayFail has the images whose layers a cache may have failed to fetch for a scan.
	ScanMayFail map[string]bool
	Aliases     map[string]string // the current name of each old name
	Inherited   map[string]string // by inheritedKey: the image of a tag that is immutable under a former name
	// Brought has the protections that each name has got from renames, by "NAME FORMER RULE TIME". Repos is the former name.
	Brought   map[string]Protection
	LastNames map[string]string // by Repo.Origin: the name that the last rename gave
}

func newContent() Content {
	return Content{
		Webhooks: map[string]*Webhook{}, Remotes: map[string]*SpareRemote{}, Findings: maps.Clone(Severities),
		Repos: map[string]*Repo{}, Deleted: map[string][]*Repo{}, Freezes: map[string]Freeze{},
		FrozenAt: map[string]time.Duration{}, Quotas: map[string]Quota{}, Retention: map[string]RetentionRule{},
		Caches: map[string]*Cache{}, Mirrors: map[string]*Mirror{}, Scanned: map[string]bool{}, ScanMayFail: map[string]bool{},
		OwnSource: map[string]bool{},
		Aliases:   map[string]string{}, Inherited: map[string]string{}, Brought: map[string]Protection{}, LastNames: map[string]string{},
	}
}

// Repo is a repository.
type Repo struct {
	Tags      map[string]Tag
	Manifests map[string]bool   // by image
	Pushers   map[string]string // by image: the subject that added it, if known
	History   []Former          // oldest first
	Dropped   []string          // deleted manifests that the trash may have
	Pins      map[string]Pin
	Cached    *Cached // nil unless a cache has filled the repository

	Description string
	mayInherit  []string // the descriptions that the last step may have left

	// A deleted repository has the time of its deletion, its deadline in the trash, and the rules at its deletion.
	Ended, Until time.Duration
	Rules        map[string]Rule
	Aliases      []string // the aliases that ended with it

	Origin string // the name and time of its creation, which identify it across renames
}

// Tag is the current value of a tag.
type Tag struct {
	Image    string
	Pushed   time.Duration // when the tag got this image
	By       string        // the subject that gave it this image
	Written  time.Duration
	Restored bool // by its last write
	Copied   bool // so its push time may be that of its source
}

// Write adds manifests to a repository, and optionally tags one of them.
type Write struct {
	Via              string // the feature: content, trash, promotion and so on
	User             string // empty for a write that needs no permission
	From             string // the source of a promotion
	Repo, Tag, Image string
	With             []string          // platforms and referrers that are added too
	cached           bool              // undoes a deletion in a cache
	sparse           bool              // layers may be missing
	pushers          map[string]string // the original pushers of restored images
	concurrent       []string          // manifests that the same request may add first
}

// Access is the state that a restore from a backup takes from the newest state.
type Access struct {
	Projects    map[string]bool          // created projects
	Rules       map[string]Rule          // access rules by name, and members by "PROJECT SUBJECT"
	Protections map[string]Protection    // by NAME or PROJECT/NAME
	Tombstones  map[string]string        // the last image of a deleted immutable REPOSITORY:TAG
	Robots      map[string]string        // roles by PROJECT/NAME
	Secrets     map[string]*Secret       // by the name that Op.User and Op.Secret use
	Unnamed     []*Secret                // secrets that still exist after a later one has taken their name
	Accounts    map[string]*Account      // local users by name
	Disabled    map[string]string        // by subject: the pattern whose admins may enable it
	Policies    map[string]PolicyRule    // by PROJECT/KIND, or /KIND for the registry
	Revocations map[string]string        // by "PATTERN NAME": the pattern whose admins may delete the revocation
	Exemptions  map[string]time.Duration // deadlines by pattern
	Imported    Imported
	People      People
}

func newAccess() Access {
	return Access{
		Projects: map[string]bool{}, Rules: map[string]Rule{}, Protections: map[string]Protection{}, Tombstones: map[string]string{},
		Robots: map[string]string{}, Secrets: map[string]*Secret{}, Disabled: map[string]string{}, Accounts: map[string]*Account{},
		Policies: map[string]PolicyRule{}, Revocations: map[string]string{}, Exemptions: map[string]time.Duration{},
		People: People{IDs: map[string]string{}, Renames: map[string]Rename{}, Merged: map[string]string{}},
	}
}

// Rule gives a role to a subject, such as user:ann, robot:team/ci, everybody or anonymous.
type Rule struct {
	Subject, Role, Repos, Tags string
	Member                     bool
	Since                      time.Duration // when the member got the role
	TakenOver                  bool          // from a project admin, by the operator's file
}

// Protection restricts moves and deletions to one subject or to nobody. An empty subject restricts nothing.
type Protection struct{ Repos, Tags, ExceptTag, Move, Delete, Owner string }

// Secret is a robot's secret or a personal token. It stays in the model after its end, so that it is still tried.
type Secret struct {
	Subject     string
	Role, Repos string        // the limit of a token
	Until       time.Duration // 0 means no expiry
	Revoked     bool
	Deleted     bool // with its robot
	// Creator and Successor are the subjects that issued a robot's secret, and that it was handed over to.
	Creator, Successor string
	Login              bool // from `pontoon login`
}

// Quota limits a project. 0 means no limit.
type Quota struct{ Layers, Tags int }
