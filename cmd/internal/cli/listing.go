package cli

import (
	"context"
	"errors"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// listFlags holds the flags that the lists of projects, repositories and tags share.
type listFlags struct {
	search, sort string
	limit        int
}

func (l *listFlags) addTo(cmd *cobra.Command, orders string) {
	cmd.Flags().StringVar(&l.search, "search", "", "list only names that contain this text (case-insensitive)")
	cmd.Flags().StringVar(&l.sort, "sort", "name", "the order: "+orders)
	cmd.Flags().IntVar(&l.limit, "limit", 0, "the maximum number of results; 0 means no limit")
}

const sizeSortOrders = "name, name-descending, newest, oldest, largest, last-pushed or most-pulled"

// pageReader reads one page of a list.
type pageReader[T any] func(order adminv1.Order, size int32, token string) (items []T, next string, err error)

// readList reads a list to its end, or up to --limit. needsNewNode reports that the command was given flags of its own
// that a node of an older release would ignore.
func readList[T any](cmd *cobra.Command, a *app, l listFlags, needsNewNode bool, page pageReader[T]) (all []T, err error) {
	order, known := map[string]adminv1.Order{
		"name": adminv1.Order_ORDER_UNSPECIFIED, "name-descending": adminv1.Order_ORDER_NAME_DESCENDING,
		"newest": adminv1.Order_ORDER_NEWEST, "oldest": adminv1.Order_ORDER_OLDEST, "largest": adminv1.Order_ORDER_LARGEST,
		"version": adminv1.Order_ORDER_VERSION, "version-descending": adminv1.Order_ORDER_VERSION_DESCENDING,
		"last-pushed": adminv1.Order_ORDER_LAST_PUSHED, "most-pulled": adminv1.Order_ORDER_MOST_PULLED,
	}[l.sort]
	if !known {
		return nil, usageErrorf(cmd, "--sort: got %.40q, expected %s", l.sort, strings.TrimPrefix(cmd.Flag("sort").Usage, "the order: "))
	}
	if l.limit < 0 {
		return nil, usageErrorf(cmd, "--limit: got %d, expected a positive number, or 0 for no limit", l.limit)
	}
	if needsNewNode || l.search != "" || l.sort != "name" {
		if err := a.checkNodeCanFilter(cmd.Context()); err != nil {
			return nil, err
		}
	}
	err = forEachPage(func(token string) (string, error) {
		size := pageSize
		if l.limit > 0 {
			size = min(size, l.limit-len(all))
		}
		items, next, err := page(order, int32(size), token)
		all = append(all, items...)
		if l.limit > 0 && len(all) >= l.limit {
			next = ""
		}
		return next, err
	})
	return all, err
}

// checkNodeCanFilter fails if the node's release would ignore the search and the order, and list everything by name.
func (a *app) checkNodeCanFilter(ctx context.Context) error {
	_, err := call(ctx, a, browseService, browseClient.ListProjects, &adminv1.ListProjectsRequest{Name: "any"})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return connect.NewError(connect.CodeUnimplemented, errors.New("the node's release cannot filter, sort or limit this list: "+
			"omit these flags, or upgrade the node"))
	}
	return err
}
