package meta

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A ticket outlives its repository, because the leader has yet to comment on the issue. The leader then deletes the row.

const (
	rangeTicket         byte = 0xfa // name repository, name vulnerability -> Ticket
	rangeTicketAttempts byte = 0xfb // (single row) -> TicketAttempts
)

// ticketFeature declares the command and key ranges of the issues that are opened for vulnerabilities.
var ticketFeature = feature{
	commands: []commandSpec{command(version10, nodesOnly, (*txn).putTicket)},
	ranges:   []keyRange{{rangeTicket, "ticket", restoreKeep}, {rangeTicketAttempts, "ticket attempts", restoreKeep}},
}

const (
	// MaxTicketsPerHour is the highest limit for the attempts to create an issue within an hour.
	MaxTicketsPerHour = 1000
	// maxTicketBytes limits an encoded ticket.
	maxTicketBytes = 4 << 10
)

func ticketKey(repository, vulnerability string) []byte {
	return addName(nameKey(nil, rangeTicket, repository), vulnerability)
}

func (t *txn) putTicket(c *metav1.PutTicket) (*metav1.Result, error) {
	row, old := proto.CloneOf(c.GetTicket()), &metav1.Ticket{}
	err := cmp.Or(ParseRepository(row.GetRepository()), checkName(metav1.Noun_NOUN_SCANNER, "vulnerability", row.GetVulnerability()))
	if err != nil {
		return nil, err
	}
	key := ticketKey(row.GetRepository(), row.GetVulnerability())
	t.read(key, old)
	switch stored := old.GetUpdated().GetIndex(); {
	case proto.Size(row) > maxTicketBytes:
		return nil, tooLarge(metav1.Noun_NOUN_SCANNER, "ticket: has more than %d bytes", maxTicketBytes)
	case stored != row.GetUpdated().GetIndex() || stored == t.index:
		return nil, conflict(metav1.Noun_NOUN_SCANNER,
			"ticket for %s in %s: was changed at the same time", row.GetVulnerability(), row.GetRepository())
	case c.GetDelete():
		t.delIfExists(key)
		return nil, nil
	case row.GetKey() == "":
		times := append(t.ticketAttempts(t.clock), t.clock)
		t.put(prefixKey(nil, rangeTicketAttempts), &metav1.TicketAttempts{Times: times[max(len(times)-MaxTicketsPerHour, 0):]})
	}
	row.Updated = t.stamp()
	t.put(key, row)
	return nil, nil
}

// moveTickets moves the tickets that the leader has not moved yet when an alias ends.
func (t *change) moveTickets(from, to string) {
	for _, row := range allRows[metav1.Ticket](&t.rows, nameKey(nil, rangeTicket, from)) {
		t.del(ticketKey(from, row.GetVulnerability()))
		row.Repository, row.OpenedAs = to, cmp.Or(row.GetOpenedAs(), from)
		if !t.has(ticketKey(to, row.GetVulnerability())) {
			t.put(ticketKey(to, row.GetVulnerability()), row)
		}
	}
}

// ticketAttempts returns the times of the attempts in the hour before the cluster time now.
func (r *rows) ticketAttempts(now int64) []int64 {
	row := &metav1.TicketAttempts{}
	r.read(prefixKey(nil, rangeTicketAttempts), row)
	return slices.DeleteFunc(row.GetTimes(), func(at int64) bool { return at <= now-hour })
}
