package meta

import "slices"

// nameHolder is the kind of object that reserves a repository's name. Its value describes the name in an error.
//
// A rename, the restore of an alias and a new cache take names, and check them with holderOf. A command that writes content may create
// a repository, and the flag changesRepository makes Apply reject it for an alias or a cache.
type nameHolder string

const (
	heldByCache      nameHolder = "is in a pull-through cache"
	heldByRename     nameHolder = "is reserved by a rename"
	heldByRepository nameHolder = "has pushed images"
	heldByFetched    nameHolder = "has cached images"
	heldByAlias      nameHolder = "is the alias of a renamed repository"
)

// holderOf returns the first holder of a name that is not in except, or "" if there is none.
func (r *rows) holderOf(name string, except ...nameHolder) nameHolder {
	row := r.repository(name)
	for _, h := range []struct {
		holder nameHolder
		holds  bool
	}{
		{heldByCache, r.proxyOf(name) != nil},
		{heldByRename, HiddenByRename(row)},
		{heldByRepository, row != nil && !HiddenByRename(row) && !isCached(row)},
		{heldByFetched, isCached(row)},
		{heldByAlias, r.alias(name) != nil},
	} {
		if h.holds && !slices.Contains(except, h.holder) {
			return h.holder
		}
	}
	return ""
}

// holderUnder is like holderOf for the repositories and aliases whose names start with prefix. It also returns the reserved name.
func (r *rows) holderUnder(prefix string, except ...nameHolder) (name string, holder nameHolder) {
	for _, in := range []byte{rangeRepository, rangeAlias} {
		r.scan(append(prefixKey(nil, in), prefix...), nil, func(k, _ []byte) bool {
			name, _ = cutName(k[1:])
			holder = r.holderOf(name, except...)
			return holder == ""
		})
		if holder != "" {
			return name, holder
		}
	}
	return "", ""
}
