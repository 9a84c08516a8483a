package jira

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// planMoves adds a task for each ticket of an alias. It reports whether the comparison must skip the name: an alias would seem
// deleted, and a repository whose aliases still have tickets would get their issues again (JIRA-6).
func (p *pass) planMoves(v *meta.View, name string) (skip bool, err error) {
	if v.Access().Resolve(name) != name {
		tickets, err := v.Tickets().In(name)
		for _, ticket := range tickets {
			p.tasks = append(p.tasks, task{action: actionMove, ticket: ticket})
		}
		return true, err
	}
	aliases, err := v.AliasesOf(name)
	for _, alias := range aliases {
		if tickets, err := v.Tickets().In(alias.GetName()); len(tickets) > 0 || err != nil {
			return true, err
		}
	}
	return false, err
}

// move stores a ticket under the current name of its repository. It does nothing for a ticket that was never stored.
func (p *pass) move(ctx context.Context, old *metav1.Ticket, current string) error {
	if old.GetUpdated() == nil || old.GetRepository() == current {
		return nil
	}
	moved := proto.CloneOf(old)
	moved.Repository, moved.OpenedAs, moved.Updated = current, cmp.Or(old.GetOpenedAs(), old.GetRepository()), nil
	err := p.put(ctx, &metav1.PutTicket{Ticket: moved})
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_CONFLICT { // an interrupted move has already stored it
		return err
	}
	return p.put(ctx, &metav1.PutTicket{Ticket: old, Delete: true})
}

// findIssue sets the key of a ticket, or clears it if there is no issue. A resolved issue can have the label of a former name.
func (p *pass) findIssue(ctx context.Context, t task) (err error) {
	t.ticket.Key, err = p.client.search(ctx, p.label(t.ticket))
	for _, alias := range t.aliases {
		if err != nil || t.ticket.GetKey() != "" {
			break
		}
		former := p.newTicket(alias.GetName(), t.ticket.GetVulnerability())
		t.ticket.Key, err = p.client.search(ctx, p.label(former))
		if t.ticket.GetKey() != "" {
			t.ticket.OpenedAs = cmp.Or(former.GetOpenedAs(), alias.GetName())
		}
	}
	return err
}

func (p *pass) findTakenLabels(v *meta.View) error {
	p.taken = map[string]bool{}
	return v.Tickets().Each(func(t *metav1.Ticket) {
		if t.GetOpenedAs() != "" {
			p.taken[p.label(t)] = true
		}
	})
}

// newTicket returns a ticket whose label no renamed repository uses. If the name was reused, it numbers the name.
func (p *pass) newTicket(repository, vulnerability string) *metav1.Ticket {
	t := &metav1.Ticket{Repository: repository, Vulnerability: vulnerability, Site: p.cfg.URL}
	for n := 2; p.taken[p.label(t)]; n++ {
		t.OpenedAs = fmt.Sprintf("%s#%d", repository, n)
	}
	return t
}

// sharesIssue reports whether a ticket has the issue of a renamed repository, as an earlier release could store it.
func (p *pass) sharesIssue(t *metav1.Ticket) bool {
	return t.GetOpenedAs() == "" && p.taken[p.label(t)]
}
