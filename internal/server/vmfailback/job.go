package vmfailback

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const opFailback = "fail back"

// A Step is a part of a job. The package comment describes each.
type Step string

// The steps, in their order. The catalog stores these values.
const (
	StepCreate    Step = "create"
	StepBoot      Step = "boot"
	StepRescue    Step = "rescue"
	StepReplicate Step = "replicate"
	StepFailback  Step = "failback"
	StepRestore   Step = "restore"
	StepStart     Step = "start"
	StepConfirm   Step = "confirm"
	Finished      Step = "finished"
)

// Options are the operator's choices.
type Options struct {
	NoMachine bool   `json:"no_machine,omitempty"` // leave the VM off
	Force     bool   `json:"force,omitempty"`
	Address   string `json:"address,omitempty"` // of the rescue system, as config.ParseNetwork reads it; empty: see Networks
}

// A Job is the latest failback of a group through vCenter.
type Job struct {
	Options
	ID        string          `json:"id"`
	Group     redoubt.GroupID `json:"group"`
	GroupUUID string          `json:"group_uuid"`
	Failover  redoubt.Epoch   `json:"failover"` // see Group.Failover
	By        string          `json:"by"`
	Accepted  []string        `json:"accepted,omitempty"` // the consequences that By has accepted
	Node      redoubt.NodeID  `json:"node"`
	Step      Step            `json:"step"`

	VM       vcenter.Ref   `json:"vm"`
	VMName   string        `json:"vm_name"`
	Token    string        `json:"token,omitempty"`    // the ID of a token that has not been deleted
	Saved    *vcenter.Boot `json:"saved,omitempty"`    // set while the VM may have the image
	Networks string        `json:"networks,omitempty"` // what the rescue system tries, for messages
	Joined   bool          `json:"joined,omitempty"`   // the rescue system has responded
	Returned redoubt.Epoch `json:"returned,omitempty"` // the epoch that the failback began

	Cancelled bool     `json:"cancelled,omitempty"`
	Problem   *Failure `json:"problem,omitempty"` // why the step is being repeated
	Failure   *Failure `json:"failure,omitempty"` // why the job has given up
	Cleanup   *Failure `json:"cleanup,omitempty"` // why Token or Saved remain
	Warnings  []string `json:"warnings,omitempty"`
}

// Active reports whether there is a job, and it has not finished.
func (j *Job) Active() bool { return j != nil && j.Step != Finished }

// Stopping reports whether the job only cleans up, or has done so, without having failed back.
func (j *Job) Stopping() bool { return j.Returned == 0 && (j.Cancelled || j.Failure != nil) }

// supersede turns a job that has failed back into one that only cleans up, if the group has failed
// over again. It reports whether it did.
func (j *Job) supersede(g Group) bool {
	if !j.Active() || j.Returned == 0 || g.UUID != j.GroupUUID || g.Failover < j.Returned {
		return false
	}
	j.Step, j.Joined, j.Returned, j.Problem = StepRestore, false, 0, nil
	j.Failure = &Failure{Text: "another command has failed the group over again"}
	return true
}

// Outcome returns what has gone wrong and what that leaves behind, or nil.
func (j *Job) Outcome() *Failure {
	if j.Failure == nil && j.Cleanup == nil {
		return nil
	}
	var texts, hints []string
	if j.Returned != 0 {
		texts = append(texts, "production is back on the VM's disks")
	}
	if j.Failure != nil {
		texts, hints = append(texts, j.Failure.Text), append(hints, j.Failure.Hint)
	}
	if j.Cleanup != nil {
		texts = append(texts, "VM "+j.VMName+" may still have the rescue image and its boot order: "+j.Cleanup.Text)
		hints = append(hints, j.Cleanup.Hint, "then repeat the failback, or only its cleanup with redoubt job cancel "+string(j.Group))
		if j.Token != "" {
			hints = append(hints, "the image's token may still be valid, so run redoubt token remove "+j.Token)
		}
	}
	if j.Returned != 0 && j.Failure != nil {
		hints = append(hints, "to run the copy again, make sure that the VM is off, and run redoubt failover unplanned "+string(j.Group))
	}
	return &Failure{strings.Join(texts, "; "), strings.Join(slices.DeleteFunc(hints, func(h string) bool { return h == "" }), "; ")}
}

// A Failure is a stored error.
type Failure struct {
	Text string `json:"text"`
	Hint string `json:"hint,omitempty"`
}

func failureOf(err error) *Failure {
	hint := redoubt.Hint(err)
	if e, ok := err.(*redoubt.Error); ok && e.Op == opFailback {
		err = e.Err // The command and the health message already say that this is a failback.
	}
	return &Failure{redoubt.Clip(errtext.Describe(err), 2000), redoubt.Clip(hint, 2000)}
}

// A Store keeps the jobs of a site.
type Store interface {
	// Active returns the unfinished jobs as this node knows them. The caller must not modify them.
	Active() []Job
	// Update replaces a group's job by the result of change, atomically for the site. change gets nil
	// if there is no job, may modify its argument, and may be called several times.
	Update(ctx context.Context, id redoubt.GroupID, change func(*Job) (*Job, error)) error
}

var jobs = document.Versioned[Job]("vm-failback")

// Get returns the latest job of a group, or nil.
func Get(c *catalog.Catalog, g catalog.Group) (*Job, error) {
	j, err := jobs.Get(c, string(g.ID))
	if j == nil || j.GroupUUID != g.UUID {
		return nil, err
	}
	return j, nil
}

// CatalogStore is the Store of a node.
type CatalogStore struct {
	Cluster interface {
		Catalog() *catalog.Catalog
		Amend(context.Context, func(*catalog.Catalog) ([]catalog.Document, error)) error
	}

	mu    sync.Mutex
	cache document.Cache[Job]
}

// Active implements Store.
func (s *CatalogStore) Active() (active []Job) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = jobs.Load(s.Cluster.Catalog(), &s.cache) // Health reports an unreadable document.
	for _, e := range s.cache {
		if e.Value.Active() {
			active = append(active, e.Value)
		}
	}
	return active
}

// Update implements Store.
func (s *CatalogStore) Update(ctx context.Context, id redoubt.GroupID, change func(*Job) (*Job, error)) error {
	return s.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		j, err := jobs.Get(c, string(id))
		if err == nil {
			j, err = change(j)
		}
		if err != nil {
			return nil, err
		}
		return jobs.Put(c, string(id), j)
	})
}
