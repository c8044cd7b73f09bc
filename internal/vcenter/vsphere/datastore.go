package vsphere

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/property"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const hintUpload = "give the user Datastore.FileManagement on the datastore and its datacenter; some versions of vCenter also need Host.Config.SystemManagement on the hosts"

// An imageStore is the place of a VM's rescue image.
type imageStore struct {
	datacenter *object.Datacenter
	datastore  reference
	path       object.DatastorePath
}

func datastoreName(file string) string {
	var p object.DatastorePath
	p.FromString(file)
	return p.Datastore
}

func (s *session) storeOf(ctx context.Context, m machine) (store imageStore, err error) {
	store.path.FromString(m.Config.Files.VmPathName)
	store.path.Path = path.Join(path.Dir(store.path.Path), vcenter.ImageName(refOf(m.Config)))
	if store.datacenter, err = s.datacenterOf(ctx, m.Self); err != nil {
		return store, err
	}
	store.datastore, err = s.datastore(ctx, store.datacenter, store.path.Datastore)
	return store, err
}

func (s *session) datastore(ctx context.Context, datacenter *object.Datacenter, name string) (reference, error) {
	found, err := s.members(ctx, datacenter, "datastore", name)
	if len(found) == 0 {
		return reference{}, cmp.Or(err, missing("datastore", name))
	}
	return found[0], nil
}

// members returns the datastores or networks of the datacenter that have the given name.
func (s *session) members(ctx context.Context, datacenter *object.Datacenter, kind, name string) (found []reference, err error) {
	var dc mo.Datacenter
	if err := s.get(ctx, datacenter.Reference(), &dc, kind); err != nil {
		return nil, err
	}
	var members []types.ObjectContent
	if refs := slices.Concat(dc.Datastore, dc.Network); len(refs) > 0 {
		err = property.DefaultCollector(s.client).Retrieve(ctx, refs, []string{"name"}, &members)
	}
	for _, m := range members {
		if err := expired(m); err != nil {
			return nil, err
		}
		for _, p := range m.PropSet { // It is empty if the user may not see the object.
			if text, _ := p.Val.(string); text == name || displayName(text) == name {
				found = append(found, m.Obj)
			}
		}
	}
	return found, err
}

func missing(kind, name string) error {
	return fail(vcenter.ErrRefused, "create it again under that name, or let the vCenter user see it", "cannot find the %s %s", kind, name)
}

// checkSpace fails unless the datastore has room for the given number of bytes. A datastore that fills
// up pauses the other VMs on it.
func (s *session) checkSpace(ctx context.Context, datastore reference, bytes int64) error {
	if _, err := methods.RefreshDatastore(ctx, s.client, &types.RefreshDatastore{This: datastore}); err != nil {
		return err
	}
	var now mo.Datastore
	if err := s.get(ctx, datastore, &now, "summary"); err != nil {
		return err
	}
	if free := now.Summary.FreeSpace; free < bytes {
		return fail(vcenter.ErrNoSpace, hintSpace, "datastore %s is too full: %d MiB are free, and %d MiB are needed", now.Summary.Name, free>>20, (bytes+1<<20-1)>>20)
	}
	return nil
}

// upload writes the image, replacing an earlier one. After a failure it deletes what has arrived.
func (s *session) upload(ctx context.Context, store imageStore, image *os.File) error {
	info, err := image.Stat()
	if err != nil {
		return err
	}
	if err := s.checkSpace(ctx, store.datastore, info.Size()); err != nil {
		return err
	}
	url := object.NewDatastoreURL(*s.client.URL(), strings.TrimPrefix(store.datacenter.InventoryPath, "/"), store.path.Datastore, store.path.Path)
	request, err := http.NewRequest(http.MethodPut, url.String(), io.NewSectionReader(image, 0, info.Size()))
	if err != nil {
		return err
	}
	request.ContentLength = info.Size()
	request.Header.Set("Content-Type", "application/octet-stream")
	err = s.client.Do(ctx, request, func(response *http.Response) error {
		switch response.StatusCode {
		case http.StatusOK, http.StatusCreated:
			return nil
		case http.StatusUnauthorized, http.StatusForbidden:
			return fail(vcenter.ErrPrivilege, hintUpload, "vCenter does not allow user %s to upload %s", s.user.Username(), store.path.String())
		case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
			return fail(vcenter.ErrBusy, hintBusy, "the upload of %s failed with status %s", store.path.String(), response.Status)
		}
		return fail(vcenter.ErrRefused, "check that the datastore is accessible, and try again", "the upload of %s failed with status %s", store.path.String(), response.Status)
	})
	if err == nil {
		return nil
	}
	// The upload often fails with only a closed connection, and an expired login looks like a missing
	// privilege. Another call can tell why.
	if cause := s.checkSpace(ctx, store.datastore, info.Size()); errors.Is(cause, vcenter.ErrNoSpace) || fault.Is(cause, &types.NotAuthenticated{}) {
		err = cause
	}
	_, _ = s.remove(ctx, store) // RestoreBoot tries again.
	return err
}

// remove deletes the image, and reports whether there was one.
func (s *session) remove(ctx context.Context, store imageStore) (bool, error) {
	task, err := object.NewFileManager(s.client).DeleteDatastoreFile(ctx, store.path.String(), store.datacenter)
	if err == nil {
		err = s.wait(ctx, task, nil)
	}
	if fault.Is(err, &types.FileNotFound{}) {
		return false, nil
	}
	return err == nil, err
}
