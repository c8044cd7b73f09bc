package demo

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"time"

	"connectrpc.com/connect"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// A task causes a disaster, from which the user recovers with the ordinary console.
// The instructions are in console/web/src/pages/tour.
type task struct {
	group  string
	file   string // is shown to the user; all files of its directory are compared
	damage func(ctx context.Context, g *Guided, originals files) error
}

var (
	deletion = task{"wiki", pricesFile, func(ctx context.Context, g *Guided, _ files) error {
		return g.writeFiles(ctx, "wiki", files{pricesFile: nil})
	}}
	hostLoss = task{group, ordersFile, func(_ context.Context, g *Guided, _ files) error {
		g.Source.Kill()
		return nil
	}}
	ransomware = task{"billing", "invoices/1001.txt", encryptInvoices}
)

// taskStart records a group just before its disaster.
type taskStart struct {
	point     string
	originals files
}

// taskState is what the console shows of a task.
type taskState struct {
	Before    string `json:"before"` // the time just before the disaster; empty until then
	HostUp    bool   `json:"hostUp"`
	File      string `json:"file"`
	Content   string `json:"content"`
	Problem   string `json:"problem"` // why the disk cannot be read
	Files     int    `json:"files"`
	Identical int    `json:"identical"` // how many of the files equal their originals
}

// Routes is the value of console.Options.Demo. No request names a process, or a path outside the sample disks.
func (g *Guided) Routes(rpc http.Handler) map[string]http.Handler {
	const listMachines = adminv1connect.AdminServiceListMachinesProcedure
	const restoreFiles = adminv1connect.AdminServiceRestoreFilesProcedure
	routes := map[string]http.Handler{
		"POST " + restoreFiles:    connect.NewUnaryHandlerSimple(restoreFiles, g.restore),
		"POST /demo/shop/restart": g.handle(func(context.Context) (any, error) { return nil, g.Source.Start() }),
		"POST " + listMachines: connect.NewUnaryHandlerSimple(listMachines,
			func(context.Context, *adminv1.ListMachinesRequest) (*adminv1.ListMachinesResponse, error) {
				return sampleMachines(), nil
			}),
	}
	for _, t := range []task{deletion, hostLoss, ransomware} {
		routes["GET /demo/"+t.group] = g.handle(func(ctx context.Context) (any, error) { return g.inspect(ctx, t), nil })
		routes["POST /demo/"+t.group+"/start"] = g.handle(func(ctx context.Context) (any, error) { return nil, g.begin(ctx, t) })
	}
	for _, method := range seeClients {
		routes["POST /"+adminv1connect.AdminServiceName+"/"+method] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			g.mu.Lock()
			defer g.mu.Unlock()
			rpc.ServeHTTP(w, r)
		})
	}
	return routes
}

// seeClients lists the calls that look for the clients of a disk. They take turns with the tasks,
// which connect to the disks to read them, so that the user is not asked to cut off the demo itself.
var seeClients = []string{"PreviewCall", "CheckFailover", "PlannedFailover", "UnplannedFailover", "ChangeRecoveryPoint", "CancelFailover", "Failback", "Rollback"}

// handle runs one request at a time, and finishes it even if the browser has gone.
func (g *Guided) handle(f func(ctx context.Context) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		g.mu.Lock()
		defer g.mu.Unlock()
		ctx, cancel := context.WithTimeout(g.running, time.Minute)
		defer cancel()
		var answer any
		err := ctx.Err()
		if err == nil {
			answer, err = f(ctx)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer) // The browser may be gone.
	})
}

// inspect reads a task's files from the production disk, and compares them with the originals.
func (g *Guided) inspect(ctx context.Context, t task) taskState {
	start := g.started[t.group]
	now, err := g.readFiles(ctx, t.group, path.Dir(t.file))
	state := taskState{Before: start.point, HostUp: g.host(t.group).Alive(), File: t.file, Content: string(now[t.file]), Files: len(start.originals)}
	if err != nil {
		state.Problem = err.Error()
	}
	for name, original := range start.originals {
		if bytes.Equal(now[name], original) {
			state.Identical++
		}
	}
	return state
}

// begin causes a task's disaster, once.
func (g *Guided) begin(ctx context.Context, t task) error {
	if _, ok := g.started[t.group]; ok {
		return nil
	}
	st, err := g.status(ctx, g.Targets[0], t.group)
	if err != nil {
		return err
	}
	if st.State != states.Protected {
		return fmt.Errorf("%s is not replicating from its host; resume it or fail back, then try again", t.group)
	}
	originals, err := g.readFiles(ctx, t.group, path.Dir(t.file))
	if err != nil {
		return err
	}
	before := time.Now().UTC().Format(time.RFC3339Nano) // Unlike an LSN, a time still selects a point after pruning.
	if err := t.damage(ctx, g, originals); err != nil {
		return err
	}
	g.started[t.group] = taskStart{before, originals}
	return nil
}

// encryptInvoices overwrites the sample invoices with ciphertext, and discards the key.
func encryptInvoices(ctx context.Context, g *Guided, originals files) error {
	block, err := aes.NewCipher([]byte(rand.Text()[:16]))
	if err != nil {
		return err
	}
	stream, encrypted := cipher.NewCTR(block, make([]byte, aes.BlockSize)), files{}
	for name, content := range originals {
		encrypted[name] = make([]byte, len(content))
		stream.XORKeyStream(encrypted[name], content)
	}
	return g.writeFiles(ctx, "billing", encrypted)
}
