package metrics

import (
	"maps"
	"slices"
)

// WatchIssuers registers a gauge for each token issuer that shows whether its keys can be loaded. Each scrape calls keyErrors,
// which returns an entry for every issuer. The entry is nil if the issuer's keys are available.
func (r *Registry) WatchIssuers(keyErrors func() map[string]error) error {
	return watch(r, keyErrors, func(out Samples, errs map[string]error) {
		for _, issuer := range Each(out, slices.Collect(maps.Keys(errs))) {
			out.With("issuer", issuer).Gauge("pontoon_issuer_keys_failing",
				"1 while the keys of an issuer or the token server cannot be fetched or read; `pontoon status` shows why.",
				Bool(errs[issuer] != nil))
		}
	})
}
