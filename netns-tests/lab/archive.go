package lab

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	goruntime "runtime"
)

// Archive returns Image under several names, in the format of `docker save`. commands maps each name to the image's command.
func Archive(commands map[string][]string) ([]byte, error) {
	layer, err := Image()
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	var errs []error
	add := func(name string, text []byte) {
		errs = append(errs, w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(text))}))
		_, err := w.Write(text)
		errs = append(errs, err)
	}
	add("layer.tar", layer)
	var manifest []map[string]any
	for name, command := range commands {
		config, _ := json.Marshal(map[string]any{ // plain data cannot fail to marshal
			"architecture": goruntime.GOARCH, "os": "linux", "config": map[string]any{"Cmd": command, "Env": []string{"PATH=/bin"}},
			"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(layer))}},
		})
		file := fmt.Sprintf("%d.json", len(manifest))
		add(file, config)
		manifest = append(manifest, map[string]any{"Config": file, "RepoTags": []string{name}, "Layers": []string{"layer.tar"}})
	}
	text, _ := json.Marshal(manifest)
	add("manifest.json", text)
	errs = append(errs, w.Close())
	return b.Bytes(), errors.Join(errs...)
}
