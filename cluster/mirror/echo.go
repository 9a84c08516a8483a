package mirror

import (
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
)

// echo says whether a value is one that the rule has copied before, and that another rule has brought back under a longer name (MIRROR-6).
// Two sides that each keep all of the other below a prefix would else make a/app, b/a/app, a/b/a/app, up to the longest name.
// Such a circle has a rule that lengthens names, so only those ask.
func (p *pair) echo(ctx context.Context, r route, tag string, from value) (bool, error) {
	if strings.Count(r.to, "/") <= strings.Count(r.from, "/") {
		return false, nil
	}
	if p.rule.GetPull() && from.written == nil { // it tells no times, but this cluster knows what it has pulled
		if !covers(p.here.row, r.there) {
			return false, nil
		}
		pulled, err := p.here.look(ctx, r.there, tag)
		return pulled.digest == from.digest && pulled.written.GetSource() == p.place(p.route(r.there)), err
	}
	for _, shorter := range p.shorter(r) {
		if from.written.GetSource() == p.place(shorter) {
			return true, nil
		}
		if !from.written.GetRelayed() {
			continue
		}
		first, err := p.source.look(ctx, shorter.from, tag)
		if transfer.Passing(err) { // one that may not be read was not copied
			return false, err
		}
		if first.digest == from.digest && first.written.GetTime() == from.written.GetTime() {
			return true, nil
		}
	}
	return false, nil
}

// shorter answers the routes of the rule whose names lack some of the components with which its wildcards begin.
func (p *pair) shorter(r route) (routes []route) {
	literal, _, wild := strings.Cut(p.rule.GetRepositories(), "*")
	head := literal[:strings.LastIndex(literal, "/")+1]
	for rest, more := strings.TrimPrefix(r.here, head), wild; more; {
		if _, rest, more = strings.Cut(rest, "/"); more && covers(p.here.row, head+rest) {
			routes = append(routes, p.route(head+rest))
		}
	}
	return routes
}
