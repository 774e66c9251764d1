#!/bin/bash
# image.sh HAWSER DIR: writes DIR/images.tar, without a registry, from the programs of this machine.
#
#   localhost/hawser:test  has what the chart needs of the image of `make package`, and the test's tools
#   localhost/idle:test    ignores its arguments and waits; it replaces the sandbox
#   localhost/sig-storage/SIDECAR:VERSION
#                          runs a sidecar of tools/sidecars; the chart finds it only if it names the same version
set -euo pipefail
hawser=$1
mkdir -p "$2"/image/root/{etc,tmp,usr/bin,usr/lib,usr/lib64,usr/local/bin}
cd "$2/image"
ln -s usr/bin usr/lib usr/lib64 root/
programs=$(type -P bash cat cmp cp curl dd df getent grep id jq ls mountpoint rm sha256sum sleep stat touch umount)
sidecars=$(type -P csi-provisioner csi-attacher csi-resizer csi-snapshotter)
cp $programs $sidecars root/usr/bin/
cp "$hawser" root/usr/local/bin/hawser
{ ldd $programs $sidecars "$hawser" || true; } | grep -o '/[^ ]*\.so[^ ]*' | sort -u | xargs cp --parents -t root
echo 'root:x:0:0::/root:/bin/bash' >root/etc/passwd
tar -C root -cf layer.tar .
layer=$(sha256sum <layer.tar | cut -d' ' -f1)

# image NAME TAG ENTRYPOINT writes an image's configuration, and prints its entry in the manifest.
image() {
	local config=config-${1##*/}.json
	jq -n --arg layer "sha256:$layer" --argjson entrypoint "$3" '{
		architecture: "amd64", os: "linux", rootfs: {type: "layers", diff_ids: [$layer]},
		config: {Entrypoint: $entrypoint, Env: ["PATH=/usr/local/bin:/usr/bin"]}}' >"$config"
	jq -n --arg config "$config" --arg tag "localhost/$1:$2" '{Config: $config, RepoTags: [$tag], Layers: ["layer.tar"]}'
}
{
	image hawser test '["hawser"]'
	image idle test '["bash", "-c", "trap exit TERM; sleep infinity & wait", "idle"]'
	for sidecar in $sidecars; do
		version=$(go version -m "$sidecar" | awk '$1 == "mod" {print $3}')
		image "sig-storage/${sidecar##*/}" "$version" "[\"${sidecar##*/}\"]"
	done
} | jq --slurp . >manifest.json
tar -cf ../images.tar manifest.json config-*.json layer.tar
cd .. && rm -r image
