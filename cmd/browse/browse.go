// Package browse is the command line of looking around: lists of projects, repositories and tags, and what an image is made of.
//
// It promises that a search goes on to the end of its list, and that text from images reaches a terminal as plain text on one
// line. It sorts and searches nothing itself: the node does.
package browse

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Client is the services that these verbs call.
type Client struct {
	Repositories adminv1connect.RepositoryServiceClient
	Browse       adminv1connect.BrowseServiceClient
}

// Program builds these verbs. All fields are required.
type Program struct {
	verb.Frame
	Dial func(context.Context) (Client, error)
}

// pageSize is what a list asks for at once.
const pageSize = 1000

// listing is the flags that all lists have.
type listFlags struct {
	search, sort string
	limit        int
}

func (l *listFlags) addTo(cmd *cobra.Command, orders string) {
	cmd.Flags().StringVar(&l.search, "search", "", "list only names that contain this text (case-insensitive)")
	cmd.Flags().StringVar(&l.sort, "sort", "name", "the order: "+orders)
	cmd.Flags().IntVar(&l.limit, "limit", 0, "the maximum number of results; 0 means no limit")
}

// pageOf reads one page of a list.
type pageReader[T any] func(ctx context.Context, c Client, order adminv1.Order, size int32, token string) (items []T, next string, err error)

// gather reads a list to its end, or to the limit. narrowed says that the verb has flags of its own that a node must know.
func readList[T any](cmd *cobra.Command, p Program, l listFlags, narrowed bool, page pageReader[T]) (all []T, err error) {
	order, known := map[string]adminv1.Order{
		"name": adminv1.Order_ORDER_UNSPECIFIED, "name-descending": adminv1.Order_ORDER_NAME_DESCENDING,
		"newest": adminv1.Order_ORDER_NEWEST, "oldest": adminv1.Order_ORDER_OLDEST, "largest": adminv1.Order_ORDER_LARGEST,
		"version": adminv1.Order_ORDER_VERSION, "version-descending": adminv1.Order_ORDER_VERSION_DESCENDING,
	}[l.sort]
	if !known {
		return nil, p.Usage(cmd, "--sort: got %.40q, expected %s", l.sort, strings.TrimPrefix(cmd.Flag("sort").Usage, "the order: "))
	}
	if l.limit < 0 {
		return nil, p.Usage(cmd, "--limit: got %d, expected a positive number, or 0 for no limit", l.limit)
	}
	c, err := p.Dial(cmd.Context())
	if err == nil && (narrowed || l.search != "" || l.sort != "name") {
		err = p.checkNodeCanFilter(cmd.Context(), c)
	}
	if err != nil {
		return nil, err
	}
	err = p.Pages(cmd.Context(), func(ctx context.Context, token string) (string, error) {
		size := pageSize
		if l.limit > 0 {
			size = min(size, l.limit-len(all))
		}
		items, next, err := page(ctx, c, order, int32(size), token)
		if all = append(all, items...); l.limit > 0 && len(all) >= l.limit {
			next = ""
		}
		return next, err
	})
	return all, err
}

// understood refuses a node of a release that would pass over a search or an order, and list everything by name.
func (p Program) checkNodeCanFilter(ctx context.Context, c Client) error {
	ctx, cancel := context.WithTimeout(ctx, p.CallTime)
	defer cancel()
	_, err := c.Browse.ListProjects(ctx, &adminv1.ListProjectsRequest{Name: "any"})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return connect.NewError(connect.CodeUnimplemented, errors.New("the node's release cannot filter, sort or limit this list: "+
			"omit these flags, or upgrade the node"))
	}
	return err
}

// plain is foreign text as a column has it.
func imageText(text string) string { return cmp.Or(meta.Line(text, 8192), "-") }
