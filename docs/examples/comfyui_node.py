"""A ComfyUI node that takes the place of Save Image: it saves each image marked and registered, without the prompt.

Install facechain into ComfyUI's environment as docs/install.md says under "Alongside another OpenCV". A plain installation
would overwrite the OpenCV that other custom nodes use.

Copy this file into ComfyUI/custom_nodes/. Start ComfyUI with FACECHAIN_API naming the node, and FACECHAIN_DATA_DIR naming a
data directory with the key `submitter` and a certificate.

An inpainted or enlarged version of an image that this node saved gets a new watermark in place of the old one. Turn `watermark`
off for an image that has another provider's, and turn `composite` on for an edited photograph.
"""

import os
from pathlib import Path

import folder_paths

from facechain.client import MarkingClient, read_key
from facechain.media.marks import MarkOptions, SourceType

data_dir = Path(os.environ["FACECHAIN_DATA_DIR"])
client = MarkingClient(
    key=read_key(data_dir / "keys/submitter.pem", os.environ.get("FACECHAIN_PASSPHRASE")),
    certificate=data_dir / "certificate/chain.pem",
    certificate_key=data_dir / "certificate/key.pem",
).open()  # at the start, so that what an earlier run left is delivered


class SaveMarkedImage:
    """Saves a batch of images into ComfyUI's output folder."""

    CATEGORY = "image"
    FUNCTION = "save"
    OUTPUT_NODE = True
    RETURN_TYPES = ()

    @classmethod
    def INPUT_TYPES(cls):  # noqa: N802 - ComfyUI's name
        """Declare the inputs, which ComfyUI passes to `save` by name."""
        return {
            "required": {"images": ("IMAGE",), "model_name": ("STRING", {"default": "sdxl"})},
            "optional": {
                "watermark": ("BOOLEAN", {"default": True}),
                "composite": ("BOOLEAN", {"default": False}),
            },
        }

    def save(self, images, model_name, *, watermark=True, composite=False):
        """Take a tensor of shape (batch, height, width, channels) with values from 0 to 1."""
        saved, options = [], MarkOptions(source_type=SourceType.COMPOSITE if composite else None)
        for image in images:
            marked = client.mark(
                image.cpu().float().numpy(), model_name, watermark=watermark, options=options
            )
            name = f"{marked.handle}.png"
            Path(folder_paths.get_output_directory(), name).write_bytes(marked.data)
            saved.append({"filename": name, "subfolder": "", "type": "output"})
        return {"ui": {"images": saved}}


NODE_CLASS_MAPPINGS = {"FacechainSaveMarkedImage": SaveMarkedImage}
NODE_DISPLAY_NAME_MAPPINGS = {"FacechainSaveMarkedImage": "Save Marked Image (facechain)"}
