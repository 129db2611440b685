#!/bin/sh
# Trains the built-in generator again, from the result of its first stage. Run it in a checkout that has celeba64.zip.
# B, C and D continue from A, and are needed only up to the checkpoints that E names. E averages five generators,
# and trains only a discriminator. F is the built-in generator.
set -eu
A=$(ls gan/assets/earlier/ff95f518*.safetensors)

facechain train --data celeba64.zip --out B --from "$A" --images 270016 --seed 1 --set bf16=false \
  --set loss.single_pass=true --set loss.penalty_start=0.05 --set discriminator_lead_images=24000 \
  --set optimizer.learning_rate_end=2e-5 --set optimizer.generator_share=0.4 --set ema_ramp=0.3
facechain train --data celeba64.zip --out C --from "$A" --preset ppsa-perceptual --images 160000 --seed 1 \
  --checkpoint-images 16000 --set discriminator_lead_images=1280 --set optimizer.generator_share=0.1 \
  --set ema_half_life_images=10000
facechain train --data celeba64.zip --out D --from "$A" --from B --from C/checkpoints/000032000 \
  --from C/checkpoints/000048000 --preset ppsa-perceptual --seed 2 --checkpoint-images 16000 \
  --set discriminator_lead_images=2560
facechain train --data celeba64.zip --out E --from "$A" --from B --from C/checkpoints/000048000 \
  --from D/checkpoints/000048000 --from D/checkpoints/000064000 --preset ppsa-perceptual --images 6400 --seed 3 \
  --set discriminator_lead_images=6400
OMP_NUM_THREADS=1 facechain train --data celeba64.zip --out F --preset ppsa-matching \
  --from gan/assets/earlier/bc13e50c*.safetensors

# The five generators that E averages have these SHA-256 hashes:
# ff95f518f8939bc71763b60e6f2d77f630d14d13dca2f822b85014765b2177ad
# fc7880789881e5889390959ecfdfecfb2a0abe1570ff2dbaa45367b532eb92fa
# 62235d48599fc8bec1039eb42099a9e96ba5f01a74773ec40bbd6f95b5c47189
# 2e286b4d11d1ac99c7f3b59ab79f510141edc25920a4370e207ec984c2c44d2b
# 2919f06efdba67fc1b6977c8e1fa8b5e441ba25952b13d0e60c7cc811f6f86d1
