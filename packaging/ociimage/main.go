// Command ociimage writes an image that contains only the program and its libraries' notices. The image is an archive that podman, docker,
// skopeo and containerd can load.
//
//	ociimage -arch amd64 weave                        an image for one architecture
//	ociimage -name localhost/weave:latest amd64=weave arm64=weave-arm64     one image for several
//
// The archive is an OCI image layout (image-spec, image-layout.md). An image for one architecture also has a manifest.json, for Docker
// before 25. The output is reproducible; its timestamps come from SOURCE_DATE_EPOCH.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	program      = "usr/bin/weave"
	notices      = "usr/share/doc/weave/copyright"
	typeIndex    = "application/vnd.oci.image.index.v1+json"
	typeManifest = "application/vnd.oci.image.manifest.v1+json"
	typeConfig   = "application/vnd.oci.image.config.v1+json"
	typeLayer    = "application/vnd.oci.image.layer.v1.tar+gzip"
)

func main() {
	arch := flag.String("arch", "amd64", "architecture of the program")
	version := flag.String("version", "dev", "version of the program")
	out := flag.String("o", "weave.oci.tar", "file to write")
	name := flag.String("name", "", "another name of the image, beside localhost/weave:VERSION")
	noticesFile := flag.String("notices", "", "`file` with the output of scripts/notices.sh; an image that is passed on needs it")
	level := flag.Int("level", gzip.BestCompression, "level of compression, from 0 to 9")
	flag.Parse()
	if err := run(*arch, *version, *name, *noticesFile, *out, *level, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "ociimage:", err)
		os.Exit(1)
	}
}

func run(arch, version, name, noticesFile, out string, level int, args []string) error {
	seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return fmt.Errorf("SOURCE_DATE_EPOCH should be seconds since 1970: %w", err)
	}
	i := image{version: version, level: level, at: time.Unix(seconds, 0).UTC(), names: []string{"localhost/weave:" + strings.NewReplacer("~", "-", "+", "-").Replace(version)}}
	if name != "" && name != i.names[0] {
		i.names = append(i.names, name)
	}
	if noticesFile != "" {
		if i.notices, err = os.ReadFile(noticesFile); err != nil {
			return err
		}
	}
	if len(args) == 0 {
		return fmt.Errorf("which program? Give its path, or ARCHITECTURE=PATH for each")
	}
	for _, arg := range args {
		target, path, found := strings.Cut(arg, "=")
		if !found {
			target, path = arch, arg
		}
		binary, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := i.add(binary, target); err != nil {
			return err
		}
	}
	data, err := i.archive()
	if err != nil {
		return err
	}
	return os.WriteFile(out, data, 0o644)
}

// entry is a file of an archive, or a directory if its name ends in a slash. With the mode symlink, data is the link's target.
type entry struct {
	name string
	mode int64
	data []byte
}

const symlink = 0o120777

func archive(entries []entry, at time.Time) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		h := &tar.Header{Name: e.name, Mode: e.mode, Size: int64(len(e.data)), ModTime: at, Typeflag: tar.TypeReg, Format: tar.FormatUSTAR}
		if strings.HasSuffix(e.name, "/") {
			h.Typeflag = tar.TypeDir
		}
		if e.mode == symlink {
			h.Typeflag, h.Mode, h.Linkname, h.Size, e.data = tar.TypeSymlink, 0o777, string(e.data), 0, nil
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(e.data); err != nil {
			return nil, err
		}
	}
	err := w.Close() // writes the trailer, so it must precede b.Bytes
	return b.Bytes(), err
}

// descriptor refers to a blob (image-spec, descriptor.md).
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Platform    map[string]string `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

type object map[string]any

// image is an image under construction.
type image struct {
	version string
	names   []string
	at      time.Time
	notices []byte // nil if the image has none
	level   int    // of gzip

	blobs     []entry
	manifests []descriptor // one for each architecture
	docker    object       // the manifest.json entry of the last architecture
}

// blob adds content as a blob. A []byte is stored as is, anything else as JSON.
func (i *image) blob(mediaType string, content any) (descriptor, error) {
	data, raw := content.([]byte)
	if !raw {
		var err error
		if data, err = json.Marshal(content); err != nil {
			return descriptor{}, err
		}
	}
	i.blobs = append(i.blobs, entry{"blobs/sha256/" + digest(data), 0o644, data})
	return descriptor{MediaType: mediaType, Digest: "sha256:" + digest(data), Size: len(data)}, nil
}

// add adds the program for an architecture.
func (i *image) add(binary []byte, arch string) error {
	files := []entry{
		{"tmp/", 0o1777, nil},
		{"usr/", 0o755, nil},
		{"usr/bin/", 0o755, nil},
		{program, 0o755, binary},
		// Docker's paths begin with /var/run. That is no link itself, because Kubernetes mounts below both /run and /var/run.
		{"var/", 0o755, nil},
		{"var/run/", 0o755, nil},
		{"var/run/docker", symlink, []byte("../../run/docker")},
		{"var/run/docker.sock", symlink, []byte("../../run/docker.sock")},
	}
	if i.notices != nil {
		files = append(files, []entry{
			{"usr/share/", 0o755, nil}, {"usr/share/doc/", 0o755, nil}, {"usr/share/doc/weave/", 0o755, nil}, {notices, 0o644, i.notices},
		}...)
	}
	layer, err := archive(files, i.at)
	if err != nil {
		return err
	}
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, i.level)
	if err != nil {
		return err
	}
	if _, err := io.Copy(z, bytes.NewReader(layer)); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	labels := map[string]string{"org.opencontainers.image.title": "weave", "org.opencontainers.image.version": i.version}
	config, err := i.blob(typeConfig, object{
		"created": i.at.Format(time.RFC3339), "architecture": arch, "os": "linux",
		"config": object{
			"Entrypoint": []string{"/" + program}, "Cmd": []string{"launch", "--foreground"},
			"Env": []string{"PATH=/usr/bin"}, "Labels": labels,
		},
		"rootfs":  object{"type": "layers", "diff_ids": []string{"sha256:" + digest(layer)}},
		"history": []object{{"created": i.at.Format(time.RFC3339), "created_by": "weave " + i.version}},
	})
	if err != nil {
		return err
	}
	contents, err := i.blob(typeLayer, packed.Bytes())
	if err != nil {
		return err
	}
	manifest, err := i.blob(typeManifest, object{"schemaVersion": 2, "mediaType": typeManifest, "config": config, "layers": []descriptor{contents}})
	manifest.Platform = map[string]string{"architecture": arch, "os": "linux"}
	i.manifests = append(i.manifests, manifest)
	path := func(d descriptor) string { return strings.Replace(d.Digest, "sha256:", "blobs/sha256/", 1) }
	i.docker = object{"Config": path(config), "RepoTags": i.names, "Layers": []string{path(contents)}}
	return err
}

// archive returns the image as a tar file.
func (i *image) archive() ([]byte, error) {
	top := i.manifests[0]
	if len(i.manifests) > 1 {
		var err error
		if top, err = i.blob(typeIndex, object{"schemaVersion": 2, "mediaType": typeIndex, "manifests": i.manifests}); err != nil {
			return nil, err
		}
	}
	var named []descriptor
	for _, name := range i.names {
		top.Annotations = map[string]string{"org.opencontainers.image.ref.name": name, "io.containerd.image.name": name}
		named = append(named, top)
	}
	files := map[string]any{
		"index.json": object{"schemaVersion": 2, "mediaType": typeIndex, "manifests": named},
		"oci-layout": object{"imageLayoutVersion": "1.0.0"},
	}
	if len(i.manifests) == 1 {
		files["manifest.json"] = []object{i.docker}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		data, err := json.Marshal(files[name])
		if err != nil {
			return nil, err
		}
		i.blobs = append(i.blobs, entry{name, 0o644, data})
	}
	return archive(i.blobs, i.at)
}
