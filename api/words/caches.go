package words

import (
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// CacheRemovalWarnings describes the pulls that a pull-through cache denies, and that its removal allows.
func CacheRemovalWarnings(cache *adminv1.Proxy) (warnings []string) {
	if !slices.Contains(cache.GetAllow(), "**") {
		warnings = append(warnings, "pulls of cached repositories that the allowed patterns no longer match are newly allowed")
	}
	if cache.GetMinAge().AsDuration() > 0 {
		warnings = append(warnings, "images below the minimum age become pullable by digest")
	}
	return warnings
}
