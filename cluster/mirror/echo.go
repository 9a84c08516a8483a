package mirror

import (
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
)

// isEcho reports whether a tag value is one that this rule copied earlier, and that another rule has copied back under a
// longer repository name (MIRROR-6). Without this check, two registries that mirror each other below a prefix would
// create a/app, b/a/app, a/b/a/app and so on. Every such loop contains a rule that lengthens names, so only those rules
// check.
func (p *pair) isEcho(ctx context.Context, r route, tag string, from tagValue) (bool, error) {
	if strings.Count(r.to, "/") <= strings.Count(r.from, "/") {
		return false, nil
	}
	if p.rule.GetPull() && from.written == nil { // the remote reports no provenance, but this cluster knows what it has pulled
		if !covers(p.local.row, r.remote) {
			return false, nil
		}
		pulled, err := p.local.lookup(ctx, r.remote, tag)
		return pulled.digest == from.digest && pulled.written.GetSource() == p.sourceID(p.route(r.remote)), err
	}
	for _, shorter := range p.shorterRoutes(r) {
		if from.written.GetSource() == p.sourceID(shorter) {
			return true, nil
		}
		if !from.written.GetRelayed() {
			continue
		}
		first, err := p.source.lookup(ctx, shorter.from, tag)
		if transfer.Passing(err) { // other errors are ignored: a repository that may not be read cannot have been copied
			return false, err
		}
		if first.digest == from.digest && first.written.GetTime() == from.written.GetTime() {
			return true, nil
		}
	}
	return false, nil
}

// shorterRoutes returns the rule's routes for the names that result from dropping leading components of the wildcard part
// of r's name.
func (p *pair) shorterRoutes(r route) (routes []route) {
	literal, _, wild := strings.Cut(p.rule.GetRepositories(), "*")
	head := literal[:strings.LastIndex(literal, "/")+1]
	for rest, more := strings.TrimPrefix(r.local, head), wild; more; {
		_, rest, more = strings.Cut(rest, "/")
		if more && covers(p.local.row, head+rest) {
			routes = append(routes, p.route(head+rest))
		}
	}
	return routes
}
