package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"runtime/debug"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// maxMessage bounds a request and an answer, in bytes. The longest honest
// message is a loss receipt of 100,000 writes, about 5 MB.
const maxMessage = 16 << 20

// AuthoriseFunc decides whether p may call procedure ("/SERVICE/METHOD");
// readOnly is what the schema says about it.
type AuthoriseFunc func(p Peer, procedure string, readOnly bool) error

// NewHandler returns svc as an HTTP handler. Each call is checked by authorise
// (nil: Authorise) against the Peer of its context, logged if it changes
// something, and its error mapped by ToConnect. A panic of svc becomes a
// refusal with the reason "internal"; the daemon lives on.
func NewHandler(svc adminv1connect.AdminServiceHandler, authorise AuthoriseFunc, logger *slog.Logger) http.Handler {
	return newHandler(ServerOptions{Service: svc, Authorise: authorise, Logger: logger})
}

func newHandler(o ServerOptions) http.Handler {
	g := &guarded{authorise: o.Authorise, logger: o.Logger}
	if g.authorise == nil {
		g.authorise = Authorise
	}
	g.partial, _ = o.Service.(partial)
	mux := http.NewServeMux()
	mux.Handle(adminv1connect.NewAdminServiceHandler(o.Service,
		connect.WithInterceptors(append([]connect.Interceptor{g}, o.Interceptors...)...),
		connect.WithConditionalHandlerOptions(func(spec connect.Spec) []connect.HandlerOption {
			if spec.StreamType != connect.StreamTypeServer {
				return nil
			}
			return []connect.HandlerOption{connect.WithCompressMinBytes(math.MaxInt)} // gzip is ten times slower than disks
		}),
		connect.WithReadMaxBytes(maxMessage)))
	return refuseEarly(mux, g.authorise, o.Logger)
}

// guarded checks every call, and maps its outcome.
type guarded struct {
	authorise AuthoriseFunc
	logger    *slog.Logger
	partial   partial // nil: the handler serves all methods
}

// WrapUnary guards a call with one request and one answer.
func (g *guarded) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (resp connect.AnyResponse, err error) {
		ctx = withVia(ctx, req.Header())
		what := subject(req.Any())
		err = g.call(ctx, req.Spec(), req.Peer(), &what, func() (err error) {
			if err := checkLengths(req.Any()); err != nil {
				return err
			}
			resp, err = reportEffect(ctx, req, next)
			return g.served(req.Spec(), req.Any(), err)
		})
		if err != nil {
			return nil, err
		}
		return resp, nil
	}
}

// WrapStreamingHandler guards a call that is answered by a stream.
func (g *guarded) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		ctx = withVia(ctx, conn.RequestHeader())
		stream := &guardedStream{StreamingHandlerConn: conn}
		return g.call(ctx, conn.Spec(), conn.Peer(), &stream.what, func() error {
			return g.served(conn.Spec(), nil, next(ctx, stream))
		})
	}
}

// guardedStream checks the request of a stream, and keeps its subject for the log.
type guardedStream struct {
	connect.StreamingHandlerConn
	what slog.Attr
}

// Receive reads the request.
func (s *guardedStream) Receive(request any) error {
	if err := s.StreamingHandlerConn.Receive(request); err != nil {
		return err
	}
	s.what = subject(request)
	return checkLengths(request)
}

// Send notes which point a download is of: the request may say only "latest".
func (s *guardedStream) Send(response any) error {
	if r, ok := response.(*adminv1.ReadPointResponse); ok && r.GetHeader().GetPosition() != nil {
		s.what = slog.Group("", s.what, "position", ToPosition(r.GetHeader().GetPosition()).String())
	}
	return s.StreamingHandlerConn.Send(response)
}

// served returns err, or the refusal of a method that the handler leaves to Elsewhere.
func (g *guarded) served(spec connect.Spec, request any, err error) error {
	if err != nil && g.partial != nil && unserved(err) {
		return g.partial.refuse(spec.Procedure, request)
	}
	return err
}

// WrapStreamingClient does nothing: handlers are guarded, not clients.
func (g *guarded) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (g *guarded) call(ctx context.Context, spec connect.Spec, from connect.Peer, what *slog.Attr, next func() error) (err error) {
	proc := spec.Procedure
	readOnly := spec.IdempotencyLevel == connect.IdempotencyNoSideEffects
	start := time.Now()
	peer, known := PeerFrom(ctx)
	defer func() {
		if v := recover(); v != nil {
			g.logger.Error("admin handler panicked", "procedure", proc, "panic", v, "stack", string(debug.Stack()))
			err = fmt.Errorf("internal error in the request handler: %v", v)
		}
		logCall(ctx, g.logger, proc, peer, *what, readOnly, time.Since(start), err)
		err = ToConnect(proc, err)
	}()
	if !known {
		return &redoubt.Error{Op: "authorise", Object: from.Addr, Err: fmt.Errorf("the caller could not be identified: %w", redoubt.ErrDenied)}
	}
	if err := g.authorise(peer, proc, readOnly); err != nil {
		return err
	}
	return next()
}

// logCall leaves a trace of everything that changes or was refused; what only
// reads is said at debug level, because a watcher asks every second.
func logCall(ctx context.Context, logger *slog.Logger, proc string, peer Peer, what slog.Attr, readOnly bool, took time.Duration, err error) {
	level := slog.LevelInfo
	if readOnly || err == nil && proc == adminv1connect.AdminServiceImportSeedProcedure { // a seed has thousands of parts
		level = slog.LevelDebug
	}
	attrs := []any{"procedure", proc, "peer", peer.String(), "took", took, what}
	if who := Asker(ctx); who != peer.String() {
		attrs = append(attrs, "asker", who)
	}
	if err != nil {
		if errors.Is(err, redoubt.ErrDenied) {
			level = slog.LevelWarn
		}
		attrs = append(attrs, "reason", ReasonOf(err), "error", redoubt.Clip(err.Error(), maxLoggedText))
	}
	logger.Log(ctx, level, "admin call", attrs...)
}

// refuseEarly refuses a call by what its head says, before the body is read:
// a caller without the right costs no memory. Calls are checked again when they are
// read (guarded), so that nothing depends on the path alone.
func refuseEarly(next http.Handler, authorise AuthoriseFunc, logger *slog.Logger) http.Handler {
	refusals := connect.NewErrorWriter()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peer, ok := PeerFrom(r.Context())
		call, known := calls.AtPath(r.URL.Path)
		if !ok || !known || !refusals.IsSupported(r) {
			next.ServeHTTP(w, r)
			return
		}
		err := authorise(peer, r.URL.Path, call.ReadOnly)
		if err == nil {
			next.ServeHTTP(w, r)
			return
		}
		logCall(r.Context(), logger, r.URL.Path, peer, slog.Attr{}, call.ReadOnly, 0, err)
		_ = refusals.Write(w, r, ToConnect(r.URL.Path, err)) // the caller may be gone
	})
}

// maxSubject bounds one value of a request in a log line, in bytes.
const maxSubject = 120

// maxLoggedText bounds an error or the path of a file in a log line, in bytes.
const maxLoggedText = 4096

// hasSecret reports whether a field is secret, or is a message in which a secret is set.
func hasSecret(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
	if o, _ := f.Options().(*descriptorpb.FieldOptions); o.GetDebugRedact() {
		return true
	}
	if m, ok := v.Interface().(protoreflect.Message); ok {
		for inner, value := range m.Range {
			if hasSecret(inner, value) {
				return true
			}
		}
	}
	return false
}

// subject is what a request is about, for the log: its single values, such as group,
// policy and point. Lists, among them the arguments of scripts, texts and secrets are left out.
func subject(request any) slog.Attr {
	m, ok := request.(proto.Message)
	if !ok {
		return slog.Attr{}
	}
	var out []any
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if hasSecret(f, m.ProtoReflect().Get(f)) {
			continue
		}
		if f.Kind() == protoreflect.BytesKind && f.Name() == "path" && m.ProtoReflect().Has(f) {
			path := m.ProtoReflect().Get(f).Bytes()
			out = append(out, slog.String("path", string(path[:min(len(path), maxLoggedText)])))
		}
		bulky := f.Cardinality() == protoreflect.Repeated || f.Kind() == protoreflect.BytesKind || f.Name() == "text"
		if bulky || !m.ProtoReflect().Has(f) {
			continue
		}
		v := m.ProtoReflect().Get(f)
		text := v.String()
		if f.Kind() == protoreflect.MessageKind {
			b, err := protojson.Marshal(v.Message().Interface())
			if err != nil {
				continue
			}
			text = string(b)
		}
		out = append(out, slog.String(string(f.Name()), text[:min(len(text), maxSubject)]))
	}
	return slog.Group("request", out...)
}
