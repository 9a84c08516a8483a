package cli

import (
	"cmp"
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

const (
	defaultCallTimeout = 30 * time.Second
	// bulkTimeout limits a call that changes thousands of objects.
	bulkTimeout = time.Hour
	// noTimeout lets a call run, or a stream stay silent, until its context ends.
	noTimeout = -1

	// pageSize is the number of items that a list requests at a time.
	pageSize = 1000
)

// withoutGzip disables compression for services with large responses, where gzip costs the node more CPU than the call itself.
var withoutGzip = connect.WithAcceptCompression("gzip", nil, nil)

// service describes how to call an admin service whose generated client interface is C.
type service[C any] struct {
	newClient func(connect.HTTPClient, string, ...connect.ClientOption) C
	options   []connect.ClientOption
	// timeout limits a call. Zero means app.callTimeout.
	timeout time.Duration
}

// newService describes a service by its generated client constructor.
func newService[C any](newClient func(connect.HTTPClient, string, ...connect.ClientOption) C, options ...connect.ClientOption) service[C] {
	return service[C]{newClient: newClient, options: options}
}

// withTimeout returns a copy of s with a different timeout, which may be noTimeout.
func (s service[C]) withTimeout(timeout time.Duration) service[C] {
	s.timeout = timeout
	return s
}

// dial connects to the selected node and returns a client of the service.
func (s service[C]) dial(ctx context.Context, a *app) (client C, err error) {
	conn, err := a.connect(ctx)
	if err != nil {
		return client, &dialError{err}
	}
	if client, ok := conn.client.(C); ok {
		return client, nil
	}
	return s.newClient(remote.CheckNodeVersion(busyRetrier{conn.http}), conn.url, s.options...), nil
}

// dialError marks an error that occurred before a request was sent.
type dialError struct{ error }

func (e *dialError) Unwrap() error { return e.error }

func isDialError(err error) bool { return errors.As(err, new(*dialError)) }

// call connects to the selected node and calls one method of a service:
//
//	res, err := call(ctx, a, lockService, lockClient.ReleaseLock, req)
//
// The timeout starts after the connection is set up, because a credential helper may prompt for a passphrase.
func call[C, Req, Res any](
	ctx context.Context, a *app, s service[C], method func(C, context.Context, *Req) (*Res, error), req *Req,
) (*Res, error) {
	client, err := s.dial(ctx, a)
	if err != nil {
		return nil, err
	}
	if s.timeout != noTimeout {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(s.timeout, a.callTimeout))
		defer cancel()
	}
	return method(client, ctx, req)
}

// pageRequest and pageResponse are the messages of a paginated method.
type (
	pageRequest[T any] interface {
		*T
		proto.Message
		GetPageToken() string
	}
	pageResponse[T any] interface {
		*T
		proto.Message
		GetNextPageToken() string
	}
)

// callPages calls a paginated method for each page, and returns the pages merged into one response.
func callPages[C, Req, Res any, PReq pageRequest[Req], PRes pageResponse[Res]](ctx context.Context, a *app, s service[C],
	method func(C, context.Context, *Req) (*Res, error), req *Req,
) (*Res, error) {
	all := new(Res)
	err := forEachPage(func(token string) (string, error) {
		setString(PReq(req), "page_token", token)
		page, err := call(ctx, a, s, method, req)
		if err != nil {
			return "", err
		}
		proto.Merge(PRes(all), PRes(page))
		return PRes(page).GetNextPageToken(), nil
	})
	setString(PRes(all), "next_page_token", "")
	return all, err
}

func setString(m proto.Message, field protoreflect.Name, value string) {
	r := m.ProtoReflect()
	r.Set(r.Descriptor().Fields().ByName(field), protoreflect.ValueOfString(value))
}

// forEachPage calls readPage with an empty token, and then with each token that it returns, until that token is empty.
func forEachPage(readPage func(token string) (next string, err error)) error {
	token, err := readPage("")
	for token != "" && err == nil {
		token, err = readPage(token)
	}
	return err
}

// streamMethod is a server-streaming method of the client C.
type streamMethod[C, Req, Res any] func(C, context.Context, *Req) (*connect.ServerStreamForClient[Res], error)

// stream calls a server-streaming method and passes each message to handle, which may keep it. Unless the service has
// noTimeout, the call fails if the node sends nothing for three minutes.
func stream[C, Req, Res any](
	ctx context.Context, a *app, s service[C], method streamMethod[C, Req, Res], req *Req, handle func(*Res) error,
) error {
	client, err := s.dial(ctx, a)
	if err != nil {
		return err
	}
	open := func(ctx context.Context, req *Req) (*connect.ServerStreamForClient[Res], error) {
		return method(client, ctx, req)
	}
	if s.timeout != noTimeout {
		return verb.Receive(ctx, open, req, handle)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the call on the node if handle fails
	messages, err := open(ctx, req)
	if err != nil {
		return err
	}
	for messages.Receive() {
		if err := handle(messages.Msg()); err != nil {
			return err
		}
	}
	return messages.Err()
}

// streamAll calls a server-streaming method and merges its messages into one. With an error, it returns the messages that
// arrived before the error.
func streamAll[C, Req, Res any, PRes interface {
	*Res
	proto.Message
}](ctx context.Context, a *app, s service[C], method streamMethod[C, Req, Res], req *Req) (*Res, error) {
	all := new(Res)
	return all, stream(ctx, a, s, method, req, func(part *Res) error {
		proto.Merge(PRes(all), PRes(part))
		return nil
	})
}
