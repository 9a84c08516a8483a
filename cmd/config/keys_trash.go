package config

import (
	"cmp"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxTrashWindow is the maximum of trash.keep.
const maxTrashWindow = 3650 * day

// TrashConfig holds the trash section, which sets how long deleted and replaced images can be restored.
type TrashConfig struct {
	// Keep is a duration. Empty means 14 days, or 0 in a cluster that was upgraded from a release without a trash.
	Keep string
	// Patterns override Keep. Each has the form REPOSITORIES[:TAGS]=DURATION.
	Patterns []string
}

func trashKeys(c *Config) []key {
	return []key{
		{
			path: "trash.keep",
			into: text{&c.Trash.Keep, func(s string) string {
				if _, ok := windowOf(policy.Everything + "=" + s); !ok && s != "" {
					return "a duration up to 3650d, such as 14d or 36h, or 0"
				}
				return ""
			}},
			doc: "How long a deletion or an overwrite can be undone, up to 3650d. " +
				"Overwritten images stay until retention or gc.untagged deletes them. Images in the trash use storage. " +
				"Default: 14d, or 0 in a cluster that was upgraded from a release without a trash.",
		},
		{
			path: "trash.patterns",
			into: list{&c.Trash.Patterns, func(s string) string {
				if _, ok := windowOf(s); !ok {
					return "REPOSITORIES[:TAGS]=DURATION, such as ci/**=2d or team/app:latest=12h"
				}
				return ""
			}},
			doc: "Overrides of trash.keep, each REPOSITORIES=DURATION or REPOSITORIES:TAGS=DURATION, such as `ci/**:latest=1d`. " +
				"The first match applies.",
		},
	}
}

func windowOf(s string) (*metav1.Window, bool) {
	names, duration, _ := strings.Cut(s, "=")
	repositories, tags, tagged := strings.Cut(strings.TrimSpace(names), ":")
	keep, err := ParseDuration(duration)
	return &metav1.Window{Repositories: repositories, Tags: tags, Keep: int64(keep)},
		err == nil && keep >= 0 && keep <= maxTrashWindow &&
			policy.CheckPattern(repositories) == nil && (!tagged || policy.CheckTagPattern(tags) == nil)
}

// settings converts the values, which trashKeys has already validated.
func (t TrashConfig) settings() *metav1.Trash {
	keep, _ := ParseDuration(cmp.Or(t.Keep, "14d"))
	out := &metav1.Trash{Keep: int64(keep), IsDefault: t.Keep == ""}
	for _, s := range t.Patterns {
		window, _ := windowOf(s)
		out.Windows = append(out.Windows, window)
	}
	return out
}
