FROM node:26-slim
WORKDIR /app
COPY package.json .
RUN npm install
COPY main.mjs .
USER node
CMD ["node", "main.mjs"]
